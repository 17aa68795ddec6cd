//! Scrapes the `/metrics` of a broker under test.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use super::broker::Broker;

/// The body of `/metrics`.
pub(crate) fn scrape(broker: &Broker) -> String {
    let mut socket = TcpStream::connect(broker.http()).expect("a connection");
    socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a read timeout");
    let request = "GET /metrics HTTP/1.1\r\nHost: synod\r\nConnection: close\r\n\r\n";
    socket.write_all(request.as_bytes()).expect("a request");
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("a response");
    response.split_once("\r\n\r\n").expect("a body").1.to_owned()
}

/// The value of a series, given by its name and labels.
pub(crate) fn sample(text: &str, series: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}
