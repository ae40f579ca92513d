//! Checks a response before the library sees it, and keeps the store's explanations without their secrets.

use hyper::{HeaderMap, Response, StatusCode, Uri};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse};

use crate::connections::{failure, server_of};

/// The limit on a text from the store. It fits a denial by IAM, which names a role, an action and a resource.
const QUOTE_CHARS_MAX: usize = 600;

/// A response extension with the `x-amz-expiration` header, which names a lifecycle rule that deletes the object.
#[derive(Clone)]
pub(crate) struct Expiration(pub(crate) String);

/// Converts a response for the library. The body of an error becomes two lines: its code, and a description.
pub(crate) fn check(request: &HttpRequest, response: Response<Vec<u8>>) -> Result<HttpResponse, HttpError> {
    let ((mut head, mut body), server) = (response.into_parts(), server_of(request.uri()));
    let is_listing =
        request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2"));
    if head.status.is_redirection() {
        let text =
            format!("{server} responded with {}: {}", head.status, redirect_remedy(request, &head.headers));
        return Err(failure(HttpErrorKind::Unknown, text));
    } else if !head.status.is_success() {
        body = summarize_error(request, &head.headers, &String::from_utf8_lossy(&body)).into_bytes();
    } else if is_listing && !is_valid_listing(&String::from_utf8_lossy(&body)) {
        let text = format!("{server} did not respond with a ListObjectsV2 result: check tiering.endpoint");
        return Err(failure(HttpErrorKind::Decode, text));
    } else if let Some(rule) = header(&head.headers, "x-amz-expiration").and_then(|rule| quote(request, rule))
    {
        head.extensions.insert(Expiration(rule));
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}

/// Returns the target of a 307 if the request's signature is valid there, and the protocol stays the same.
pub(crate) fn temporary_redirect(request: &HttpRequest, response: &Response<Vec<u8>>) -> Option<Uri> {
    let (from, to) = (request.uri(), location(response.headers())?);
    let is_same_request = to.scheme() == from.scheme() && to.path_and_query() == from.path_and_query();
    (response.status() == StatusCode::TEMPORARY_REDIRECT && is_same_request && signer(request).is_some())
        .then_some(to)
}

fn redirect_remedy(request: &HttpRequest, headers: &HeaderMap) -> String {
    let current = signer(request).map(|(_, region)| region);
    let region = header(headers, "x-amz-bucket-region")
        .filter(|region| is_identifier(region) && Some(*region) != current);
    match (region, location(headers).as_ref().and_then(|to| Some((to.scheme_str()?, server_of(to))))) {
        (Some(region), _) => format!("set tiering.region to {region}"),
        (None, Some((scheme, server))) => {
            format!("it redirects to {scheme}://{server}, so correct tiering.endpoint")
        }
        (None, None) => "set tiering.endpoint to the server of the bucket's region".to_owned(),
    }
}

/// Drops all other elements of an error document, in which S3 quotes the access key ID and the session token.
fn summarize_error(request: &HttpRequest, headers: &HeaderMap, body: &str) -> String {
    let code = element(body, "Code").filter(|code| is_identifier(code));
    let id = element(body, "RequestId").or(header(headers, "x-amz-request-id"));
    let details = [
        code.map(str::to_owned),
        element(body, "Message").and_then(|text| quote(request, text)).map(|text| format!("\"{text}\"")),
        id.and_then(|id| quote(request, id)).map(|id| format!("request ID {id}")),
    ];
    format!("{}\n{}", code.unwrap_or_default(), details.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

/// Makes a text from the store safe to log. Returns `None` for a credential lookup, whose secrets are not known here.
fn quote(request: &HttpRequest, text: &str) -> Option<String> {
    let (key_id, _) = signer(request)?;
    let mut text = text.to_owned();
    for (entity, plain) in
        [("&quot;", "\""), ("&#34;", "\""), ("&apos;", "'"), ("&#39;", "'"), ("&amp;", "&")]
    {
        text = text.replace(entity, plain);
    }
    let secrets = ["authorization", "x-amz-security-token", "x-amz-server-side-encryption-customer-key"];
    for secret in secrets.into_iter().filter_map(|name| header(request.headers(), name)).chain([key_id]) {
        text = text.replace(secret, "[redacted]");
    }
    Some(text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(QUOTE_CHARS_MAX).collect())
}

/// Returns the access key ID and the region with which an S3 request is signed.
fn signer(request: &HttpRequest) -> Option<(&str, &str)> {
    let scope = header(request.headers(), "authorization")?.strip_prefix("AWS4-HMAC-SHA256 Credential=")?;
    let (key_and_date, region) = scope.split_once("/s3/aws4_request")?.0.rsplit_once('/')?;
    Some((key_and_date.rsplit_once('/')?.0, region))
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn location(headers: &HeaderMap) -> Option<Uri> {
    header(headers, "location")?.parse().ok()
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    (!text.is_empty()).then_some(text)
}

/// The library takes any XML document for a listing, and one without a continuation token for the last page. An error
/// page with status 200 would then prove that a prefix is empty, and its objects would never be deleted.
fn is_valid_listing(body: &str) -> bool {
    body.contains("ListBucketResult")
        && (!body.contains("IsTruncated>true<") || body.contains("NextContinuationToken>"))
}

fn is_identifier(text: &str) -> bool {
    text.len() <= 64 && text.bytes().all(|c| c.is_ascii_alphanumeric() || b".-".contains(&c))
}
