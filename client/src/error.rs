//! The client's error type.

use std::sync::Arc;
use std::time::Duration;

use synod_wire::ErrorCode;
use synod_wire::batch::BatchError;

/// A client error. [`Error::is_retriable`] reports whether a retry can help, and [`Error::remedy`]
/// suggests how to handle it.
///
/// The client retries retriable errors within its configured timeouts. An error returned to the
/// application is either fatal or has outlasted those timeouts.
///
/// ```
/// # fn example(error: synod_client::Error) {
/// use synod_client::Remedy;
/// match error.remedy() {
///     Remedy::Fix => eprintln!("the request is wrong: {error}"),
///     Remedy::GiveUp => eprintln!("this has to be looked at: {error}"),
///     _ => eprintln!("later, perhaps: {error}"),
/// }
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A setting or an argument is invalid.
    #[error("{0}")]
    Config(Box<str>),
    /// Connecting to a broker failed.
    #[error("cannot connect to {address}: {reason}")]
    Connect {
        /// The address as configured or as the cluster advertises it.
        address: Box<str>,
        /// The cause, such as the operating system's error message.
        reason: Box<str>,
    },
    /// No known broker or bootstrap address is reachable.
    #[error("no broker can be reached: {reasons}")]
    NoBroker {
        /// The error of each address.
        reasons: Box<str>,
    },
    /// The connection closed before the response arrived. The request may still have taken effect.
    #[error("connection to {address} ended: {reason}")]
    Disconnected {
        /// The broker's address.
        address: Box<str>,
        /// The cause, if known.
        reason: Box<str>,
    },
    /// The response did not arrive in time. The request may still have taken effect.
    #[error("no response from {address} within {} ms", .after.as_millis())]
    Timeout {
        /// The broker's address.
        address: Box<str>,
        /// The timeout that expired.
        after: Duration,
    },
    /// The peer violated the Kafka protocol, or does not use it.
    #[error("{address} does not speak the Kafka protocol correctly: {reason}")]
    Protocol {
        /// The broker's address.
        address: Box<str>,
        /// A description of the violation.
        reason: Box<str>,
    },
    /// The broker and this client have no version of an API in common.
    #[error("{address} supports no version of {api} that this client supports")]
    Unsupported {
        /// The broker's address.
        address: Box<str>,
        /// The API's name.
        api: &'static str,
    },
    /// The broker responded with an error code.
    #[error("{context}: {message} ({})", .code.name())]
    Broker {
        /// Kafka's code.
        code: ErrorCode,
        /// The resource that the request concerned, such as `orders-3`.
        context: Box<str>,
        /// The broker's error message, or the code's standard message.
        message: Box<str>,
    },
    /// A record is larger than the producer may send.
    #[error("the record has {size} bytes, which exceeds the limit of {limit}")]
    RecordTooLarge {
        /// Size in a batch, in bytes.
        size: usize,
        /// The configured limit, in bytes.
        limit: usize,
    },
    /// A record could not be delivered in time.
    #[error(
        "{topic}-{partition}: not delivered within {} ms{}{}",
        .after.as_millis(),
        if *.sent { ", may or may not have been written" } else { "" },
        .last.as_ref().map(|last| format!("; last error: {last}")).unwrap_or_default()
    )]
    Expired {
        /// Topic of the record.
        topic: Arc<str>,
        /// Partition of the record.
        partition: i32,
        /// The delivery timeout.
        after: Duration,
        /// Whether an attempt to send it may have succeeded, so that its outcome is unknown.
        sent: bool,
        /// The error of the last attempt.
        last: Option<Arc<Error>>,
    },
    /// Fetched or produced records are corrupt.
    #[error("{context}: {source}")]
    Corrupt {
        /// The location, such as `orders-3, offset 17`.
        context: Box<str>,
        /// The underlying batch error.
        source: BatchError,
    },
    /// The producer or consumer was closed.
    #[error("the client is closed")]
    Closed,
    /// A certificate was rejected, or only one side uses TLS.
    #[error("TLS connection to {address} failed: {reason}")]
    Tls {
        /// The broker's address.
        address: Box<str>,
        /// The cause, in one sentence.
        reason: Box<str>,
    },
    /// SASL failed: the broker rejected the authentication, or did not prove its own identity.
    #[error("cannot authenticate to {address}: {reason}")]
    Authentication {
        /// The broker's address.
        address: Box<str>,
        /// The cause, in one sentence.
        reason: Box<str>,
    },
}

/// The suggested way to handle an [`Error`].
///
/// ```no_run
/// use synod_client::Remedy;
/// use synod_client::producer::ProducerRecord;
/// # async fn example(producer: synod_client::producer::Producer)
/// # -> Result<(), synod_client::Error> {
/// if let Err(error) = producer.send(ProducerRecord::new("orders")).await {
///     match error.remedy() {
///         Remedy::Fix => panic!("an error of this program: {error}"),
///         remedy => println!("{error}: {remedy:?}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Retry after a short delay.
    Retry,
    /// Refresh the metadata to find the current leader, then retry.
    RefreshMetadata,
    /// Connect again, then try again.
    Reconnect,
    /// Change the request or the configuration; a retry would fail in the same way.
    Fix,
    /// The error is not recoverable: report it.
    GiveUp,
}

impl Error {
    /// Whether trying again can help.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// if let Err(error) = admin.delete_topic("orders").await {
    ///     let advice = if error.is_retriable() { "try later" } else { "do not try again" };
    ///     println!("{error}; {advice}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn is_retriable(&self) -> bool {
        matches!(self.remedy(), Remedy::Retry | Remedy::RefreshMetadata | Remedy::Reconnect)
    }

    /// The suggested way to handle this error.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Config(_) | Self::RecordTooLarge { .. } | Self::Closed => Remedy::Fix,
            Self::Tls { .. } | Self::Authentication { .. } => Remedy::Fix,
            Self::Connect { .. } | Self::NoBroker { .. } => Remedy::Reconnect,
            Self::Disconnected { .. } | Self::Timeout { .. } => Remedy::Reconnect,
            Self::Protocol { .. } | Self::Unsupported { .. } | Self::Expired { .. } => {
                Remedy::GiveUp
            }
            Self::Corrupt { .. } => Remedy::GiveUp,
            Self::Broker { code, .. } => remedy_of(*code),
        }
    }

    /// The broker's error code, if the error has one.
    ///
    /// ```no_run
    /// use synod_client::admin::NewTopic;
    /// use synod_client::wire::ErrorCode;
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// match admin.create_topic(NewTopic::new("orders")).await {
    ///     Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {}
    ///     result => println!("{:?}", result?.id),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Broker { code, .. } => Some(*code),
            Self::Expired { last: Some(last), .. } => last.code(),
            _ => None,
        }
    }

    /// Whether this is a TLS or SASL failure.
    pub fn is_distrust(&self) -> bool {
        matches!(self, Self::Tls { .. } | Self::Authentication { .. })
    }

    /// Builds the error for a response code. Prefers the broker's message to the standard one.
    pub fn broker(code: ErrorCode, context: impl Into<Box<str>>, message: Option<&str>) -> Self {
        let message = match message {
            Some(message) if !message.is_empty() => message,
            _ => code.message(),
        };
        Self::Broker { code, context: context.into(), message: message.into() }
    }

    /// `Ok` for no error, else the error for this code.
    pub fn check(
        code: ErrorCode,
        context: impl FnOnce() -> String,
        message: Option<&str>,
    ) -> Result<(), Self> {
        if code == ErrorCode::NONE { Ok(()) } else { Err(Self::broker(code, context(), message)) }
    }

    /// Builds the error for an invalid setting or argument.
    pub fn config(reason: impl Into<String>) -> Self {
        Self::Config(reason.into().into())
    }
}

/// Maps an error code to its remedy. A leader or controller change needs a metadata refresh.
fn remedy_of(code: ErrorCode) -> Remedy {
    match code {
        ErrorCode::NOT_LEADER_OR_FOLLOWER
        | ErrorCode::LEADER_NOT_AVAILABLE
        | ErrorCode::FENCED_LEADER_EPOCH
        | ErrorCode::UNKNOWN_LEADER_EPOCH
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::INCONSISTENT_TOPIC_ID
        | ErrorCode::LISTENER_NOT_FOUND
        | ErrorCode::REPLICA_NOT_AVAILABLE
        | ErrorCode::BROKER_NOT_AVAILABLE
        | ErrorCode::KAFKA_STORAGE_ERROR
        | ErrorCode::NOT_CONTROLLER => Remedy::RefreshMetadata,
        code if code.is_retriable() => Remedy::Retry,
        _ => Remedy::Fix,
    }
}
