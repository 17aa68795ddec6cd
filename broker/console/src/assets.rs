//! The style sheet, the script and the icon.

use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;

use crate::request::Request;
use crate::response::{Problem, Response};

const ASSETS: [(&str, &str, &str); 3] = [
    ("console.css", "text/css; charset=utf-8", include_str!("assets/console.css")),
    ("console.js", "text/javascript; charset=utf-8", include_str!("assets/console.js")),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];

/// Changes with the assets, so that browsers may cache them and still see an upgrade.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    ASSETS.iter().for_each(|(_, _, text)| hasher.write(text.as_bytes()));
    format!("{:x}", hasher.finish())
});

/// The link to an asset, relative to `/console/`.
pub(crate) fn link(name: &str) -> String {
    format!("assets/{name}?v={}", *VERSION)
}

pub(crate) async fn serve(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let found = ASSETS.iter().find(|asset| asset.0 == name);
    let (_, content_type, text) = found.ok_or_else(|| Problem::not_found("no such asset"))?;
    let response = Response::bytes(content_type, *text);
    Ok(match request.query().get("v") == Some(&VERSION) {
        true => response.header("cache-control", "max-age=31536000, immutable"),
        false => response,
    })
}
