//! What commits cost.

use super::html::{escaped, figure};
use crate::report::json::{Percentiles, RunReport};
use crate::report::quantile::LADDER;
use crate::report::units;

/// Nothing for a run without transactions.
pub(super) fn transactions(document: &RunReport) -> String {
    let Some(transactions) = &document.transactions else { return String::new() };
    let heads: String = LADDER.iter().map(|rung| format!("<th class=\"num\">{}</th>", rung.label)).collect();
    format!(
        "<section>\n<h2>Transactions</h2>\n<p>{}</p>\n<div class=\"card\"><table>\n<thead><tr><th>milliseconds</th>{heads}\
         <th class=\"num\">max</th></tr></thead>\n<tbody>\n{}</tbody>\n</table></div>\n</section>\n",
        escaped(&transactions.sentence()),
        transactions.rows().map(row).collect::<String>(),
    )
}

fn row((name, figures, meaning): (&str, Percentiles, &str)) -> String {
    let cell = |(part, us): (&str, Option<f64>)| match us {
        Some(us) => {
            let shown = units::milliseconds((us * 1e3).round() as u64);
            format!(
                "<td class=\"num\">{}</td>",
                figure(&format!("transactions.{name}_us.{part}"), us, &shown)
            )
        }
        None => "<td class=\"num none\">–</td>".to_string(),
    };
    let values = figures.ladder().into_iter().chain([Some(figures.max)]);
    let cells: String =
        ["p50", "p90", "p99", "p999", "p9999", "max"].into_iter().zip(values).map(cell).collect();
    format!("<tr><td class=\"op\">{name}, {meaning}</td>{cells}</tr>\n")
}
