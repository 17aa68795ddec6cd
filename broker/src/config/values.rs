//! The value types of settings, with their parsing and formatting.

use std::path::PathBuf;
use std::time::Duration;

use synod_client::security::subject;
use synod_cluster::config::{RequiredClaims, StoreAccess, WalBypass};
use synod_wire::security::{Mechanism, Protocol};

use super::{
    ByteSize, ClientAuth, Cluster, HostPort, LogFormat, LogLevel, NotAValue, PeerTls,
    ReplicaSelector, Seed, parse_duration, show_duration,
};

/// A type of setting.
pub(super) trait Value: Sized {
    /// What its text looks like.
    const EXPECTED: &'static str;
    fn read(text: &str) -> Result<Self, NotAValue>;
    fn show(&self) -> Option<toml::Value>;
}

/// Types that read and show themselves.
macro_rules! parsed {
    ($($type:ty => $expected:expr;)+) => {
        $(impl Value for $type {
            const EXPECTED: &'static str = $expected;

            fn read(text: &str) -> Result<$type, NotAValue> {
                text.parse().or(Err(NotAValue))
            }

            fn show(&self) -> Option<toml::Value> {
                Some(self.to_string().into())
            }
        })+
    };
}

parsed! {
    HostPort => "HOST:PORT such as 127.0.0.1:9092 or [::1]:9092";
    Cluster => "up to 64 distinct brokers ID@HOST:PORT such as 1@a:9192,2@b:9192,3@c:9192";
    ByteSize => "a size such as 65536, 64KiB or 100MiB";
    ReplicaSelector => ReplicaSelector::RACK_AWARE;
    LogLevel => "error, warn, info, debug or trace";
    LogFormat => "text or json";
    StoreAccess => "full, no-delete or read-only";
    WalBypass => "auto, always or never";
    ClientAuth => "none, requested or required";
    RequiredClaims => "comma-separated conditions such as tid=acme,groups=kafka";
    PeerTls => "off, accept, dial or require";
    Protocol => "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
}

impl Value for Box<str> {
    const EXPECTED: &'static str = "a string";

    fn read(text: &str) -> Result<Box<str>, NotAValue> {
        if text.trim().is_empty() { Err(NotAValue) } else { Ok(text.trim().into()) }
    }

    fn show(&self) -> Option<toml::Value> {
        Some(self.to_string().into())
    }
}

impl Value for Vec<Seed> {
    const EXPECTED: &'static str =
        "peer addresses as HOST:PORT or ID@HOST:PORT, such as a:9192,b:9192";

    fn read(text: &str) -> Result<Vec<Seed>, NotAValue> {
        text.split(',').map(str::parse).collect()
    }

    fn show(&self) -> Option<toml::Value> {
        let seeds: Vec<_> = self.iter().map(Seed::to_string).collect();
        (!seeds.is_empty()).then(|| seeds.join(",").into())
    }
}

impl Value for Vec<Mechanism> {
    const EXPECTED: &'static str = "a list of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";

    fn read(text: &str) -> Result<Vec<Mechanism>, NotAValue> {
        text.split(',').map(|it| it.trim().to_uppercase().parse().or(Err(NotAValue))).collect()
    }

    fn show(&self) -> Option<toml::Value> {
        Some(self.iter().map(Mechanism::to_string).collect::<Vec<_>>().join(",").into())
    }
}

/// Names from certificates have commas. So one parts two principals only where the next begins, as
/// in a list of the file.
impl Value for Vec<String> {
    const EXPECTED: &'static str = "principals such as User:admin;User:CN=backup";

    fn read(text: &str) -> Result<Vec<String>, NotAValue> {
        let text = ["User:", "Group:"].iter().fold(text.to_owned(), |text, kind| {
            let separated = format!(";{kind}");
            text.replace(&format!(", {kind}"), &separated).replace(&format!(",{kind}"), &separated)
        });
        let principal = |text: &str| match text.split_once(':') {
            Some(("User", name)) => Ok(format!("User:{}", subject::normalized(name))),
            Some(("Group", _)) => Ok(text.into()),
            _ => Err(NotAValue),
        };
        text.split(';').map(str::trim).filter(|it| !it.is_empty()).map(principal).collect()
    }

    fn show(&self) -> Option<toml::Value> {
        Some(self.join(";").into())
    }
}

/// An empty text unsets an optional setting, so that a flag can undo what a file says.
impl<T: Value> Value for Option<T> {
    const EXPECTED: &'static str = T::EXPECTED;

    fn read(text: &str) -> Result<Option<T>, NotAValue> {
        if text.is_empty() { Ok(None) } else { T::read(text).map(Some) }
    }

    fn show(&self) -> Option<toml::Value> {
        self.as_ref().and_then(T::show)
    }
}

impl Value for String {
    const EXPECTED: &'static str = "a name of 1 to 249 letters, digits and . _ -";

    fn read(text: &str) -> Result<String, NotAValue> {
        let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if text.is_empty() || text.len() > 249 || !text.chars().all(is_word) {
            return Err(NotAValue);
        }
        Ok(text.to_owned())
    }

    fn show(&self) -> Option<toml::Value> {
        Some(self.clone().into())
    }
}

impl Value for PathBuf {
    const EXPECTED: &'static str = "a path";

    fn read(text: &str) -> Result<PathBuf, NotAValue> {
        // An error about a missing file would print a private key that is given as its path.
        let is_path = !text.is_empty() && !text.contains('\0') && !text.contains("-----BEGIN");
        is_path.then(|| text.into()).ok_or(NotAValue)
    }

    fn show(&self) -> Option<toml::Value> {
        Some(self.to_string_lossy().into_owned().into())
    }
}

impl Value for bool {
    const EXPECTED: &'static str = "true or false";

    fn read(text: &str) -> Result<bool, NotAValue> {
        match text.trim().to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err(NotAValue),
        }
    }

    fn show(&self) -> Option<toml::Value> {
        Some((*self).into())
    }
}

impl Value for Duration {
    const EXPECTED: &'static str = "a duration such as 500ms, 30s, 10m, 1h or 7d";

    fn read(text: &str) -> Result<Duration, NotAValue> {
        parse_duration(text)
    }

    fn show(&self) -> Option<toml::Value> {
        Some(show_duration(*self).into())
    }
}

/// Whole numbers differ only in their width.
macro_rules! whole_numbers {
    ($($number:ty),+) => {
        $(impl Value for $number {
            const EXPECTED: &'static str = "a whole number";

            fn read(text: &str) -> Result<$number, NotAValue> {
                let text = text.trim().replace('_', "");
                // `from_str` would take "+1".
                if !text.bytes().all(|b| b.is_ascii_digit()) {
                    return Err(NotAValue);
                }
                text.parse().map_err(|_| NotAValue)
            }

            fn show(&self) -> Option<toml::Value> {
                i64::try_from(*self).ok().map(toml::Value::Integer)
            }
        })+
    };
}

whole_numbers!(u16, u32, usize);
