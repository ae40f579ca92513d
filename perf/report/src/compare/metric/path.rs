//! Paths in `report.json`, such as `per_broker[id=2].produce.response_us.p99`.
//!
//! A list is followed by a selector. `[2]` is an index, `[key=text,key=text]` selects the first element in which each
//! `key` equals or contains its `text`, and `[]` selects all elements. `|` separates alternative paths.

use serde_json::Value;

/// Returns the numbers at the first alternative of `path` that has any.
pub(super) fn numbers(report: &Value, path: &str) -> Vec<f64> {
    let found = path.split('|').filter_map(|path| values(report, path));
    let mut numbers = found.map(|values| values.into_iter().filter_map(Value::as_f64).collect::<Vec<_>>());
    numbers.find(|numbers| !numbers.is_empty()).unwrap_or_default()
}

/// Empties every selector, which gives the form in which the schema lists a path.
pub fn without_selectors(path: &str) -> String {
    let mut plain = String::new();
    let mut rest = path;
    while let Some((list, tail)) = rest.split_once('[')
        && let Some((_, tail)) = tail.split_once(']')
    {
        plain.push_str(list);
        plain.push_str("[]");
        rest = tail;
    }
    plain + rest
}

/// Returns the first selector of `path` that is neither empty, an index nor a list of conditions.
pub(super) fn malformed_selector(path: &str) -> Option<&str> {
    let mut selectors = path.split('[').skip(1).filter_map(|rest| Some(rest.split_once(']')?.0));
    selectors.find(|selector| {
        let is_conditions = selector.split(',').all(|condition| condition.contains('='));
        !(selector.is_empty() || selector.parse::<usize>().is_ok() || is_conditions)
    })
}

fn values<'a>(report: &'a Value, path: &str) -> Option<Vec<&'a Value>> {
    let mut found = vec![report];
    let mut rest = path;
    while !rest.is_empty() {
        let (key, tail) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
        if !key.is_empty() {
            found = found.into_iter().filter_map(|value| value.get(key)).collect();
        }

        rest = tail;
        if let Some(selector) = tail.strip_prefix('[') {
            let (selector, tail) = selector.split_once(']')?;
            let lists = found.into_iter().filter_map(Value::as_array);
            found = lists.flat_map(|list| select(list, selector)).collect();
            rest = tail;
        }
        rest = rest.strip_prefix('.').unwrap_or(rest);
    }
    Some(found)
}

fn select<'a>(list: &'a [Value], selector: &str) -> Vec<&'a Value> {
    if selector.is_empty() {
        return list.iter().collect();
    }

    let element = match selector.parse::<usize>() {
        Ok(index) => list.get(index),
        Err(_) => list.iter().find(|element| selector.split(',').all(|condition| holds(element, condition))),
    };
    Vec::from_iter(element)
}

fn holds(element: &Value, condition: &str) -> bool {
    let Some((key, wanted)) = condition.split_once('=') else { return false };
    match element.get(key) {
        Some(Value::String(text)) => text == wanted,
        Some(Value::Bool(flag)) => wanted.parse() == Ok(*flag),
        Some(Value::Number(number)) => wanted.parse().ok() == number.as_f64(),
        Some(Value::Array(all)) => all.iter().any(|one| one == wanted),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selectors_choose_the_elements_of_a_list() {
        let report = json!({
            "throughput": {"bytes": 2, "none": null},
            "shares": [
                {"figure": "a.b", "id": 7, "share": 0.5},
                {"figure": "b", "rows": ["x", "y"], "binding": true, "share": 0.75},
            ],
        });
        let cases: [(&str, &[f64]); 13] = [
            ("throughput.bytes", &[2.0]),
            ("shares[figure=a.b].share", &[0.5]),
            ("shares[id=7].share", &[0.5]),
            ("shares[rows=y].share", &[0.75]),
            ("shares[figure=b,binding=true].share", &[0.75]),
            ("shares[1].share", &[0.75]),
            ("shares[].share", &[0.5, 0.75]),
            ("throughput.none|shares[0].id|throughput.bytes", &[7.0]),
            ("shares[figure=a.b,binding=true].share", &[]),
            ("shares[2].share", &[]),
            ("throughput.nothing", &[]),
            ("shares[", &[]),
            ("throughput", &[]),
        ];
        for (path, expected) in cases {
            assert_eq!(numbers(&report, path), expected, "{path}");
        }
    }
}
