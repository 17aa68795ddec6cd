//! Request errors. Clients identify etcd's errors by their text, so these match etcd's exactly.
//! Errors that etcd does not have begin with `synod:`.

use std::fmt;

use crate::messages::Text;
use crate::schema::enums;

enums! {
    /// A status code of gRPC.
    Code {
        0 Ok "OK", 2 Unknown "UNKNOWN", 3 InvalidArgument "INVALID_ARGUMENT",
        5 NotFound "NOT_FOUND", 7 PermissionDenied "PERMISSION_DENIED",
        8 ResourceExhausted "RESOURCE_EXHAUSTED", 9 FailedPrecondition "FAILED_PRECONDITION",
        11 OutOfRange "OUT_OF_RANGE", 12 Unimplemented "UNIMPLEMENTED", 13 Internal "INTERNAL",
        14 Unavailable "UNAVAILABLE", 16 Unauthenticated "UNAUTHENTICATED"
    }
}

crate::messages! {
    Error { 1 code: Code, 2 message: Text }
}

macro_rules! errors {
    ($($(#[$doc:meta])* $name:ident = $code:ident $message:literal;)+) => {
        impl Error {$(
            $(#[$doc])*
            pub const $name: Error = Error { code: Code::$code, message: Text::Borrowed($message) };
        )+}
    };
}

errors! {
    EMPTY_KEY = InvalidArgument "etcdserver: key is not provided";
    KEY_NOT_FOUND = InvalidArgument "etcdserver: key not found";
    VALUE_PROVIDED = InvalidArgument "etcdserver: value is provided";
    LEASE_PROVIDED = InvalidArgument "etcdserver: lease is provided";
    DUPLICATE_KEY = InvalidArgument "etcdserver: duplicate key given in txn request";
    TOO_MANY_OPERATIONS = InvalidArgument "etcdserver: too many operations in txn request";
    REQUEST_TOO_LARGE = InvalidArgument "etcdserver: request is too large";
    LEASE_NOT_FOUND = NotFound "etcdserver: requested lease not found";
    LEASE_EXISTS = FailedPrecondition "etcdserver: lease already exists";
    TTL_TOO_LARGE = OutOfRange "etcdserver: too large lease TTL";
    COMPACTED = OutOfRange "etcdserver: mvcc: required revision has been compacted";
    FUTURE_REVISION = OutOfRange "etcdserver: mvcc: required revision is a future revision";
    NO_SPACE = ResourceExhausted "etcdserver: mvcc: database space exceeded";
    /// Nothing was done.
    TOO_MANY_REQUESTS = ResourceExhausted "etcdserver: too many requests";
    /// Nothing was done.
    NO_LEADER = Unavailable "etcdserver: no leader";
    /// It may have been done.
    LEADER_CHANGED = Unavailable "etcdserver: leader changed";
    /// It may have been done.
    TIMED_OUT = Unavailable "etcdserver: request timed out";
    STOPPED = Unavailable "etcdserver: server stopped";
    NO_USER = InvalidArgument "etcdserver: user name is empty";
    LOGIN_FAILED = InvalidArgument "etcdserver: authentication failed, invalid user ID or password";
    NO_LOGINS = FailedPrecondition "etcdserver: authentication is not enabled";
    INVALID_TOKEN = Unauthenticated "etcdserver: invalid auth token";
    PERMISSION_DENIED = PermissionDenied "etcdserver: permission denied";
    SESSION_EXPIRED = Unknown "mutex: session is expired";
    NOT_ELECTED = Unknown "election: not leader";
    NOBODY_ELECTED = Unknown "election: no leader";
    NO_LEADER_KEY = Unknown "\"leader\" field must be provided";
    EMPTY_WATCH = Unknown "mvcc: watcher range is empty";
    DUPLICATE_WATCH = Unknown "mvcc: duplicate watch ID provided on the WatchStream";
    MALFORMED = InvalidArgument "synod: the message is malformed or incomplete";
    UNKNOWN_METHOD = Unimplemented "synod: this part of etcd's API is not served";
    FOREIGN_SNAPSHOT = Unimplemented "synod: etcd snapshots are not supported: use synod kv snapshot save";
    COMPRESSED = Unimplemented "synod: compressed messages are not supported";
    ANSWER_TOO_LARGE = ResourceExhausted "synod: the response is too large: request fewer keys at a time";
    TOO_MANY_KEYS = ResourceExhausted "synod: too many keys for one request: use a smaller range";
    LEASE_FULL = ResourceExhausted "synod: too many keys for one lease";
    TOO_MANY_QUOTAS = ResourceExhausted "synod: too many quotas, or the prefix is too long";
    TOO_MANY_WATCHES = ResourceExhausted "synod: too many watches";
    /// Nothing was done.
    UNREADABLE = Unavailable "synod: keys cannot be read from the leader's disk at the moment";
    /// The request was carried out.
    ANSWER_DROPPED = Unavailable "synod: the response was dropped because too many responses are unread";
    /// Nothing was done.
    RESTORING = Unavailable
        "synod: a snapshot is being restored; if that was interrupted, run synod kv snapshot restore again";
    NOT_EMPTY = FailedPrecondition "synod: the store has keys or leases; pass --replace to discard them";
    RESTORE_SUPERSEDED = FailedPrecondition "synod: another restore has begun meanwhile";
    SNAPSHOT_TOO_LARGE = ResourceExhausted "synod: the snapshot does not fit: raise kv.store_size";
    INVALID_SNAPSHOT = InvalidArgument "synod: the snapshot's contents are inconsistent";
}

impl Error {
    pub fn new(code: Code, message: impl fmt::Display) -> Error {
        Error { code, message: message.to_string().into() }
    }
}

impl Code {
    /// The status that the JSON gateway answers with.
    pub fn http_status(self) -> u16 {
        match self {
            Code::Ok => 200,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            Code::NotFound => 404,
            Code::ResourceExhausted => 429,
            Code::Unknown | Code::Internal => 500,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
