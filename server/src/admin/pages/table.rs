//! Tables with paging. Only the visible rows are rendered, so the size of a page does not depend on the size of the
//! cluster.

use super::html::{Html, number, text};
use super::params::Params;

/// The rows shown at a time in a page's main table (`LONG`) and in its other tables (`SHORT`).
pub(super) const LONG: usize = 50;
pub(super) const SHORT: usize = 10;

pub(super) struct Table<const N: usize> {
    /// The table's heading. In lower case, it is also the query parameter that selects which rows to show.
    pub(super) title: &'static str,
    pub(super) columns: [&'static str; N],
    /// The number of leading text columns. The others are aligned as numbers.
    pub(super) text_columns: usize,
    pub(super) page_rows: usize,
}

impl<const N: usize> Table<N> {
    pub(super) fn render<T>(&self, params: &Params, items: &[T], cells: impl Fn(&T) -> [Html; N]) -> Html {
        self.render_first(N, params, items, cells)
    }

    /// Renders only the first `shown` columns.
    pub(super) fn render_first<T>(
        &self,
        shown: usize,
        params: &Params,
        items: &[T],
        cells: impl Fn(&T) -> [Html; N],
    ) -> Html {
        let id = self.title.to_lowercase().replace(' ', "-");
        let pages = items.len().div_ceil(self.page_rows).max(1);
        let page = params.get(&id).parse().unwrap_or(1).clamp(1, pages);
        let visible = items.iter().skip((page - 1) * self.page_rows).take(self.page_rows);
        let rows: Html = visible.map(|item| self.row("td", &cells(item)[..shown])).collect();
        let body = match items {
            [] => "<p class=\"empty\">None</p>".to_owned(),
            _ => format!(
                "<table><thead>{}<tbody>\n{rows}</table>",
                self.row("th", &self.columns.map(text)[..shown])
            ),
        };
        let (title, count, pager) = (self.title, number(items.len()), pager(params, &id, page, pages));
        Html(format!(
            "<section id=\"{id}\"><header><h2>{title} <small>{count}</small></h2>{pager}</header>{body}</section>\n"
        ))
    }

    /// Renders one row. On a phone, the row becomes a card in which each cell shows its `data-label`.
    fn row(&self, tag: &str, cells: &[Html]) -> Html {
        let cells = cells.iter().zip(self.columns).enumerate().map(|(index, (cell, label))| {
            let class = if index < self.text_columns { "" } else { " class=\"num\"" };
            Html(format!("<{tag}{class} data-label=\"{label}\">{cell}</{tag}>"))
        });
        Html(format!("<tr>{}\n", cells.collect::<Html>()))
    }
}

fn pager(params: &Params, id: &str, page: usize, pages: usize) -> Html {
    if pages == 1 {
        return Html::default();
    }
    let mut targets = vec![1, page.saturating_sub(10), page - 1, page, page + 1, page + 10, pages];
    targets.retain(|target| (1..=pages).contains(target));
    targets.dedup();
    let links = targets.into_iter().map(|target| {
        let current = if target == page { " aria-current=\"page\"" } else { "" };
        Html(format!("<a href=\"{}#{id}\"{current}>{target}</a>", text(params.with(id, &target.to_string()))))
    });
    Html(format!("<nav class=\"pager\">Page {}</nav>", links.collect::<Html>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_page_number_shows_one_page_and_links_keep_the_other_parameters() {
        let table = Table { title: "Rows", columns: ["Row"], text_columns: 1, page_rows: LONG };
        let items: Vec<usize> = (0..10_000).collect();
        for (page, first) in [("", 0), ("0", 0), ("-1", 0), ("2", 50), ("999999", 9950)] {
            let html =
                table.render(&Params::parse(&format!("name=t&rows={page}")), &items, |item| [text(item)]).0;
            assert_eq!(html.matches("<td").count(), LONG);
            assert!(html.contains(&format!("<tbody>\n<tr><td data-label=\"Row\">{first}<")), "{html}");
            assert!(html.contains("href=\"?name=t&amp;rows=200#rows\""), "{html}");
        }
    }
}
