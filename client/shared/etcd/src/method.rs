//! The remote procedures and their paths.

macro_rules! procedures {
    ($($name:ident $grpc:literal $($json:literal)|+,)+) => {
        /// A remote procedure.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc {
            $($name,)+
        }

        impl Rpc {
            /// In the order of their discriminants.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)+ }
            }

            pub fn grpc_path(self) -> &'static str {
                match self { $(Self::$name => $grpc,)+ }
            }

            pub fn from_grpc_path(path: &str) -> Option<Self> {
                match path { $($grpc => Some(Self::$name),)+ _ => None }
            }

            pub fn from_json_path(path: &str) -> Option<Self> {
                let path = ["/v3/", "/v3beta/"].iter().find_map(|it| path.strip_prefix(it))?;
                match path { $($($json)|+ => Some(Self::$name),)+ _ => None }
            }
        }
    };
}

procedures! {
    Range "/etcdserverpb.KV/Range" "kv/range",
    Put "/etcdserverpb.KV/Put" "kv/put",
    DeleteRange "/etcdserverpb.KV/DeleteRange" "kv/deleterange",
    Txn "/etcdserverpb.KV/Txn" "kv/txn",
    Compact "/etcdserverpb.KV/Compact" "kv/compaction",
    Watch "/etcdserverpb.Watch/Watch" "watch",
    LeaseGrant "/etcdserverpb.Lease/LeaseGrant" "lease/grant",
    LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke" "lease/revoke" | "kv/lease/revoke",
    LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive" "lease/keepalive",
    LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive" "lease/timetolive" | "kv/lease/timetolive",
    LeaseLeases "/etcdserverpb.Lease/LeaseLeases" "lease/leases" | "kv/lease/leases",
    Lock "/v3lockpb.Lock/Lock" "lock/lock",
    Unlock "/v3lockpb.Lock/Unlock" "lock/unlock",
    Campaign "/v3electionpb.Election/Campaign" "election/campaign",
    Proclaim "/v3electionpb.Election/Proclaim" "election/proclaim",
    Leader "/v3electionpb.Election/Leader" "election/leader",
    Observe "/v3electionpb.Election/Observe" "election/observe",
    Resign "/v3electionpb.Election/Resign" "election/resign",
    MemberList "/etcdserverpb.Cluster/MemberList" "cluster/member/list",
    Status "/etcdserverpb.Maintenance/Status" "maintenance/status",
    Alarm "/etcdserverpb.Maintenance/Alarm" "maintenance/alarm",
    Defragment "/etcdserverpb.Maintenance/Defragment" "maintenance/defragment",
    Authenticate "/etcdserverpb.Auth/Authenticate" "auth/authenticate",
    Quota "/synodpb.Keys/Quota" "synod/quota",
    Snapshot "/synodpb.Keys/Snapshot" "synod/snapshot",
    Restore "/synodpb.Keys/Restore" "synod/restore",
}
