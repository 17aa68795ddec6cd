//! The workload flags of a run, as given on the command line.

use std::fmt;

use clap::{ArgAction, Args};

/// The clients and broker features that a run adds to plain producers and consumers.
#[derive(Args, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Workload {
    /// Let the real controller assign leaders, instead of a script.
    #[arg(long)]
    pub(crate) governed: bool,
    /// Enable the shared write-ahead log.
    #[arg(long)]
    pub(crate) wal: bool,
    /// Run transactional producers, with the real controller.
    #[arg(long)]
    pub(crate) transacts: bool,
    /// Model the producers of librdkafka and the Java client, including transactions.
    #[arg(long)]
    pub(crate) third_party: bool,
    /// Run KV store clients (keys, watches, locks), with the real controller.
    #[arg(long)]
    pub(crate) kv: bool,
    /// Register and resolve schemas, with the real controller.
    #[arg(long)]
    pub(crate) schemas: bool,
    /// Add a compacted topic, with the real controller.
    #[arg(long)]
    pub(crate) compacts: bool,
    /// Run share groups with ordering, backoff and dead letters, with the real controller.
    #[arg(long)]
    pub(crate) queues: bool,
    /// Schedule, replace and cancel records, with the real controller.
    #[arg(long)]
    pub(crate) scheduled: bool,
    /// Copy a modelled source, and promote the copy, with the real controller.
    #[arg(long)]
    pub(crate) mirrors: bool,
    /// Delete and restore the topics of the other workloads, with the real controller.
    #[arg(long)]
    pub(crate) undeletes: bool,
    /// Tier topics, and make and restore backups, with a faulty object store.
    #[arg(long)]
    pub(crate) archives: bool,
    /// Spread the brokers over three distant regions with packet loss, with the real controller.
    #[arg(long)]
    pub(crate) regions: bool,
    /// Brokers join and leave, and replicas and voters are reassigned.
    #[arg(
        long = "still",
        action = ArgAction::SetFalse,
        help = "Disable membership changes and reassignments. A script assigns leaders unless \
                another flag enables the real controller"
    )]
    pub(crate) moves: bool,
}

impl Workload {
    /// A fixed cluster in which a script assigns leaders.
    pub(crate) const SCRIPTED: Workload = Workload {
        governed: false,
        wal: false,
        transacts: false,
        third_party: false,
        kv: false,
        schemas: false,
        compacts: false,
        queues: false,
        scheduled: false,
        mirrors: false,
        undeletes: false,
        archives: false,
        regions: false,
        moves: false,
    };

    /// A fixed cluster with the real controller.
    pub(crate) const GOVERNED: Workload = Workload { governed: true, ..Workload::SCRIPTED };

    /// Membership changes and reassignments: the command line's default.
    pub(crate) const MOVING: Workload = Workload { moves: true, ..Workload::SCRIPTED };

    /// The combinations that `--all-workloads` sweeps.
    pub(crate) fn all() -> Vec<Workload> {
        let base = Workload { wal: true, ..Workload::MOVING };
        vec![
            Workload::SCRIPTED,
            Workload { wal: true, ..Workload::SCRIPTED },
            Workload::GOVERNED,
            base,
            Workload { transacts: true, ..base },
            Workload { third_party: true, compacts: true, ..base },
            Workload { kv: true, ..base },
            Workload { schemas: true, ..base },
            Workload { queues: true, compacts: true, ..base },
            Workload { queues: true, scheduled: true, ..base },
            Workload { mirrors: true, ..base },
            Workload { undeletes: true, transacts: true, ..base },
            Workload { undeletes: true, queues: true, scheduled: true, ..base },
            Workload { archives: true, transacts: true, ..base },
            Workload { archives: true, queues: true, compacts: true, ..base },
            Workload { regions: true, transacts: true, kv: true, moves: false, ..base },
            Workload { regions: true, archives: true, queues: true, ..base },
        ]
    }

    /// Whether a script assigns leaders. Every flag except `wal` needs the real controller.
    pub(crate) fn is_scripted(self) -> bool {
        Workload { wal: false, ..self } == Workload::SCRIPTED
    }
}

impl fmt::Display for Workload {
    /// The command-line flags, each after a space.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [
            (self.wal, "wal"),
            (self.governed, "governed"),
            (self.transacts, "transacts"),
            (self.third_party, "third-party"),
            (self.kv, "kv"),
            (self.schemas, "schemas"),
            (self.compacts, "compacts"),
            (self.queues, "queues"),
            (self.scheduled, "scheduled"),
            (self.mirrors, "mirrors"),
            (self.undeletes, "undeletes"),
            (self.archives, "archives"),
            (self.regions, "regions"),
            (!self.moves, "still"),
        ];
        flags.iter().filter(|(is_set, _)| *is_set).try_for_each(|(_, name)| write!(f, " --{name}"))
    }
}
