//! The HTML admin pages. They are complete without scripts; `live.js` refreshes them and draws the charts.
//! All assets are inline and all links are relative, so the pages work offline and behind a reverse proxy.
//!
//! | File | Purpose |
//! |---|---|
//! | `html` | Markup fragments and number formats |
//! | `params` | The query string |
//! | `table` | Tables with paging |
//! | `layout` | The frame of a page, and the charts |
//! | `problems` | What is wrong with the cluster, worst first |
//! | `overview`, `topics`, `groups` | The pages |

mod groups;
mod html;
mod layout;
mod overview;
mod params;
mod problems;
mod table;
mod topics;

use http_server::{HttpResponse, StatusCode};

use super::status::report::StatusQuery;
use super::status::service::StatusService;
use crate::admin::http::HttpRequest;
use layout::Page;
use params::Params;

/// The paths of the pages.
pub(super) const PATHS: [&str; 5] = ["/", "/topics", "/topic", "/groups", "/group"];

/// Renders the page at one of the [`PATHS`].
pub(super) fn render(request: &HttpRequest, service: &StatusService) -> HttpResponse {
    let (path, params) = (request.path.as_str(), Params::parse(&request.query));
    let name = params.get("name");
    let name_on = |page: &str| (path == page).then(|| name.to_owned());
    let Some(cluster) = service.query(&StatusQuery { topic: name_on("/topic"), group: name_on("/group") })
    else {
        return unavailable(
            "This broker is not responding",
            "It is overloaded or shutting down. See the broker log.",
        );
    };
    let page = match path {
        "/topics" => Some(topics::list(&cluster, &params)),
        "/topic" => topics::detail(&cluster, &params),
        "/groups" => Some(groups::list(&cluster, &params)),
        "/group" => groups::detail(&cluster, &params),
        _ => Some(overview::page(&cluster, &params)),
    };
    let status = if page.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
    let missing = || Page::notice("Not found", &format!("No {} named “{name}” was found.", &path[1..]));
    HttpResponse::html(status, page.unwrap_or_else(missing).render(Some(&cluster)))
}

/// The page of a broker that cannot show the cluster.
pub(super) fn unavailable(title: &str, reason: &str) -> HttpResponse {
    HttpResponse::html(StatusCode::SERVICE_UNAVAILABLE, Page::notice(title, reason).render(None))
}
