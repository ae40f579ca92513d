//! Tables with paging. Only the visible rows are rendered, so the size of a page does not depend on the size of the
//! cluster.

use maud::{Markup, html};

use super::html::number;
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
    pub(super) fn render<T>(
        &self,
        params: &Params,
        items: &[T],
        cells: impl Fn(&T) -> [Markup; N],
    ) -> Markup {
        self.render_first(N, params, items, cells)
    }

    /// Renders only the first `shown` columns.
    pub(super) fn render_first<T>(
        &self,
        shown: usize,
        params: &Params,
        items: &[T],
        cells: impl Fn(&T) -> [Markup; N],
    ) -> Markup {
        let id = self.title.to_lowercase().replace(' ', "-");
        let pages = items.len().div_ceil(self.page_rows).max(1);
        let page = params.get(&id).parse().unwrap_or(1).clamp(1, pages);
        let visible = items.iter().skip((page - 1) * self.page_rows).take(self.page_rows);

        html! {
            section id=(id) {
                header {
                    h2 { (self.title) " " small { (number(items.len())) } }
                    @if pages > 1 { (pager(params, &id, page, pages)) }
                }
                @if items.is_empty() {
                    p.empty { "None" }
                } @else {
                    table {
                        thead { (self.headings(shown)) }
                        tbody { @for item in visible { (self.row(&cells(item)[..shown])) } }
                    }
                }
            }
        }
    }

    fn headings(&self, shown: usize) -> Markup {
        html! {
            tr {
                @for (index, label) in self.columns[..shown].iter().enumerate() {
                    th class=[self.class(index)] data-label=(label) { (label) }
                }
            }
        }
    }

    /// Renders one row. On a phone, the row becomes a card in which each cell shows its `data-label`.
    fn row(&self, cells: &[Markup]) -> Markup {
        html! {
            tr {
                @for (index, cell) in cells.iter().enumerate() {
                    td class=[self.class(index)] data-label=(self.columns[index]) { (cell) }
                }
            }
        }
    }

    fn class(&self, column: usize) -> Option<&'static str> {
        (column >= self.text_columns).then_some("num")
    }
}

fn pager(params: &Params, id: &str, page: usize, pages: usize) -> Markup {
    let mut targets = vec![1, page.saturating_sub(10), page - 1, page, page + 1, page + 10, pages];
    targets.retain(|target| (1..=pages).contains(target));
    targets.dedup();

    html! {
        nav.pager {
            "Page "
            @for target in targets {
                @let query = params.with(id, &target.to_string());
                a href={ (query) "#" (id) } aria-current=[(target == page).then_some("page")] { (target) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_page_number_shows_one_page_and_links_keep_the_other_parameters() {
        let table = Table { title: "Rows", columns: ["Row"], text_columns: 1, page_rows: LONG };
        let items: Vec<usize> = (0..10_000).collect();
        for (page, first) in [("", 0), ("0", 0), ("-1", 0), ("2", 50), ("999999", 9950)] {
            let html = table
                .render(&Params::parse(&format!("name=t&rows={page}")), &items, |item| [html! { (item) }])
                .0;
            assert_eq!(html.matches("<td").count(), LONG);
            assert!(html.contains(&format!("<tbody><tr><td data-label=\"Row\">{first}<")), "{html}");
            assert!(html.contains("href=\"?name=t&amp;rows=200#rows\""), "{html}");
        }
    }
}
