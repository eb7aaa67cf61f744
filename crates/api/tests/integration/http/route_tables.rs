//! The manual's tables of routes list exactly the routes that a node serves, each under its address.

use std::collections::BTreeSet;

use syncline_api::routes;

const PAGES: [&str; 2] = [
    include_str!("../../../../../docs/reference/http.md"),
    include_str!("../../../../../docs/internals/http.md"),
];

/// The listeners of a table with this first heading. There are none if it is not a table of routes.
fn listeners(heading: &str) -> &'static [&'static str] {
    match heading {
        "At `listen`" => &["clients"],
        "At `admin_listen`" => &["operators"],
        "At both addresses" => &["clients", "operators"],
        _ => &[],
    }
}

/// A path of the manual, as `routes` writes it: `…/held/ID?wait=1s` is `/v1/databases/{db}/held/{item}`.
fn pattern(written: &str) -> String {
    let path = written.split('?').next().unwrap();
    let path = path.replace('…', "/v1/databases/DB").replace("[/DB]", "/{db}?");
    let segments = path.split('/').map(|segment| match segment {
        "DB" => "{db}",
        _ if segment.starts_with(char::is_uppercase) => "{item}",
        _ => segment,
    });
    segments.collect::<Vec<_>>().join("/")
}

/// The routes in the first column of a page's tables, as `LISTENER METHOD PATTERN`.
fn documented(page: &str) -> Vec<String> {
    let mut found = Vec::new();
    for table in page.split("\n\n") {
        let mut cells = table.lines().filter_map(|row| row.strip_prefix("| ")?.split(" |").next());
        let listeners = listeners(cells.next().unwrap_or_default());
        let requests: Vec<_> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
        for listener in listeners {
            for request in &requests {
                let (method, path) = request.split_once(' ').expect(request);
                found.push(format!("{listener} {method} {}", pattern(path)));
            }
        }
    }
    found
}

#[test]
fn the_manual_lists_exactly_the_routes_that_are_served() {
    let documented: BTreeSet<_> = PAGES.into_iter().flat_map(documented).collect();
    let served: BTreeSet<_> = routes()
        .into_iter()
        .map(|(listener, method, path)| {
            format!("{listener} {} {path}", method.replace("UPGRADE", "GET"))
        })
        .collect();
    let missing: Vec<_> = served.difference(&documented).collect();
    assert!(missing.is_empty(), "neither http.md lists {missing:?}");
    let stale: Vec<_> = documented.difference(&served).collect();
    assert!(stale.is_empty(), "no node serves {stale:?}");
}
