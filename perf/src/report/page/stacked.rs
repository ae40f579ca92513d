//! Labels each table cell with its column heading, so that narrow screens can show wide tables as lists.

/// Tables with fewer columns fit a narrow screen unchanged.
const COLUMNS_MIN: usize = 4;

/// Adds `data-label` attributes to the cells of wide tables. A plain text search is safe, because this module's
/// renderers produced the markup and escaped all text.
pub(super) fn labelled(html: &str) -> String {
    let mut out = String::with_capacity(html.len() + html.len() / 16);
    let mut rest = html;
    while let Some(start) = rest.find("<table") {
        let end = rest[start..].find("</table>").map_or(rest.len(), |end| start + end);
        out.push_str(&rest[..start]);
        table(&mut out, &rest[start..end]);
        rest = &rest[end..];
    }
    out.push_str(rest);
    out
}

fn table(out: &mut String, table: &str) {
    let parts = table.split_once("</thead>").map(|(head, body)| (head, heads(head), body));
    let Some((head, heads, body)) = parts.filter(|(_, heads, _)| heads.len() >= COLUMNS_MIN) else {
        out.push_str(table);
        return;
    };
    out.push_str(&match head.strip_prefix("<table class=\"") {
        Some(rest) => format!("<table class=\"stacked {rest}"),
        None => head.replacen("<table", "<table class=\"stacked\"", 1),
    });
    out.push_str("</thead>");
    let (mut rest, mut column) = (body, 0);
    while let Some(at) = rest.find("<t") {
        let (before, tag) = rest.split_at(at);
        out.push_str(before);
        out.push_str(&tag[..3]);
        match &tag[..3] {
            "<tr" => column = 0,
            "<td" => {
                // Skip the first cell, which holds the row's name.
                if let Some(label) = heads.get(column).filter(|label| column > 0 && !label.is_empty()) {
                    out.push_str(&format!(" data-label=\"{label}\""));
                }
                column += 1;
            }
            _ => {}
        }
        rest = &tag[3..];
    }
    out.push_str(rest);
}

/// Returns each column's heading. A heading that spans two columns belongs to the first.
fn heads(head: &str) -> Vec<&str> {
    let mut out = Vec::new();
    for cell in head.split("<th").skip(1).filter(|cell| cell.starts_with(['>', ' '])) {
        let (attributes, text) = cell.split_once('>').unwrap_or(("", cell));
        out.push(text.split("</th>").next().unwrap_or_default());
        if attributes.contains("colspan=\"2\"") {
            out.push("");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_of_wide_tables_are_labelled_with_their_heading() {
        let head = "<thead><tr><th>row</th><th class=\"num\">A</th><th>B</th><th>C</th></tr></thead>";
        let body = "<tbody><tr><td>x</td><td class=\"num\">1</td><td>2</td><td>3</td></tr></tbody></table>";
        let html = labelled(&format!("<p>a</p><table>{head}{body}<p>b</p>"));
        assert!(html.starts_with("<p>a</p><table class=\"stacked\"><thead>") && html.ends_with("<p>b</p>"));
        assert!(html.contains("<td>x</td><td data-label=\"A\" class=\"num\">1</td><td data-label=\"B\">2"));
    }

    #[test]
    fn narrow_tables_are_unchanged() {
        let html = "<table><thead><tr><th>a</th></tr></thead><tr><td>1</td></tr></table><table class=\"facts\"></table>";
        assert_eq!(labelled(html), html);
    }
}
