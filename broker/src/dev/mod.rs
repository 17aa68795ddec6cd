//! `synod dev`: a throwaway cluster for an application's tests, with faults on request.
//!
//! The supervisor is the process that the user starts. It owns every port that clients use, and
//! forwards their connections to the brokers, which are its child processes.
//!
//! | module | owns |
//! |---|---|
//! | `supervisor` | the life of the cluster, and the user's command |
//! | `ports` | the ports for clients, and the forms in which their addresses are published |
//! | `aws` | the variables for AWS SDKs |
//! | `security` | SASL, ACLs and TLS for clients |
//! | `file` | how many brokers the file of `--apply` needs |
//! | `action` | the requests, for both the command line and the HTTP API |
//! | `api` | the HTTP API and its client |
//! | `cluster` | carrying out the requests |
//! | `network` | the faults of each broker, and the links that follow from them |
//! | `request_faults` | the faults of single requests, which the brokers carry out |
//! | `regions` | the brokers' racks, and the round trips between them |
//! | `observer` | waiting until the brokers show that a request has taken effect |
//! | `progress` | waiting for records, and for a group without lag |
//! | `program` | running the commands of `synod` |
//! | `log` | copying the brokers' logs to stderr |
//! | `broker` | what a broker of this cluster does that `synod serve` does not |
//! | `guard` | the process that cleans up, even after `kill -9` |

pub(crate) mod action;
pub(crate) mod api;
mod aws;
pub(crate) mod broker;
mod cluster;
pub(crate) mod file;
mod guard;
mod log;
mod network;
mod observer;
pub(crate) mod ports;
mod program;
mod progress;
pub(crate) mod regions;
mod request_faults;
pub(crate) mod security;
pub(crate) mod supervisor;

/// Why the cluster has not started, or a request has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DevError {
    /// The request is wrong, or impossible in the cluster's present state.
    #[error("{0}")]
    Rejected(String),
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Broker(#[from] crate::local_cluster::brokers::BrokerError),
    #[error(transparent)]
    Client(#[from] synod_client::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
