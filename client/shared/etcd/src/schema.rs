//! Macros that generate a type and its protobuf and JSON codecs from one declaration.

/// Structs of `NUMBER name: Type`, with `= "Name"` where JSON has another name.
#[macro_export]
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident {
        $($(#[$field_doc:meta])* $number:literal $field:ident: $type:ty $(= $json:literal)?),* $(,)?
    })+) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        #[allow(unused, reason = "some messages have no fields")]
        const _: () = {
            use $crate::json::{self, Json, Value};
            use $crate::protobuf::{Budget, Field, Message, Raw};

            impl Message for $name {
                fn encode_fields(&self, out: &mut Vec<u8>) {
                    $(if !self.$field.is_absent() {
                        self.$field.put($number, out);
                    })*
                }

                fn merge_field(
                    &mut self,
                    number: u64,
                    raw: Raw<'_>,
                    budget: &mut Budget,
                ) -> Result<(), $crate::Error> {
                    match number {
                        $($number => self.$field.merge(raw, budget),)*
                        _ => Ok(()),
                    }
                }
            }

            impl Json for $name {
                fn write(&self, out: &mut String) {
                    out.push('{');
                    $(json::write_field([$($json,)? stringify!($field)][0], &self.$field, out);)*
                    out.push('}');
                }

                fn read(value: &Value, budget: &mut Budget) -> Result<Self, $crate::Error> {
                    let mut message = Self::default();
                    json::read_fields(value, budget, |name, value, budget| {
                        $(if json::is_named(name, [$($json,)? stringify!($field)][0]) {
                            message.$field = Json::read(value, budget)?;
                        })*
                        Ok(())
                    })?;
                    Ok(message)
                }
            }
        };
    )+};
}

/// Messages that hold one of several others: enums of `NUMBER name: Variant(Type)`.
#[macro_export]
macro_rules! one_of {
    ($($(#[$doc:meta])* $name:ident {
        $($number:literal $field:ident: $variant:ident($type:ty),)+
    })+) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub enum $name {
            /// None, or one that this version does not know.
            #[default]
            Unknown,
            $($variant($type),)+
        }

        const _: () = {
            use $crate::json::{self, Json, Value};
            use $crate::protobuf::{Budget, Field, Message, Raw};

            $(impl From<$type> for $name {
                fn from(message: $type) -> Self {
                    Self::$variant(message)
                }
            }

            impl From<$name> for Option<$type> {
                fn from(one: $name) -> Self {
                    if let $name::$variant(message) = one { Some(message) } else { None }
                }
            })+

            impl Message for $name {
                fn encode_fields(&self, out: &mut Vec<u8>) {
                    match self {
                        Self::Unknown => {}
                        $(Self::$variant(message) => message.put($number, out),)+
                    }
                }

                fn merge_field(
                    &mut self,
                    number: u64,
                    raw: Raw<'_>,
                    budget: &mut Budget,
                ) -> Result<(), $crate::Error> {
                    $(if number == $number {
                        let mut message = <$type>::default();
                        message.merge(raw, budget)?;
                        *self = Self::$variant(message);
                    })+
                    Ok(())
                }
            }

            impl Json for $name {
                fn write(&self, out: &mut String) {
                    out.push('{');
                    match self {
                        Self::Unknown => {}
                        $(Self::$variant(it) => json::write_field(stringify!($field), it, out),)+
                    }
                    out.push('}');
                }

                fn read(value: &Value, budget: &mut Budget) -> Result<Self, $crate::Error> {
                    let mut one = Self::Unknown;
                    json::read_fields(value, budget, |name, value, budget| {
                        $(if json::is_named(name, stringify!($field)) {
                            one = Self::$variant(Json::read(value, budget)?);
                        })+
                        Ok(())
                    })?;
                    Ok(one)
                }
            }
        };
    )+};
}

/// Enums of `NUMBER Variant "NAME"`. The first has the number 0.
macro_rules! enums {
    ($($(#[$doc:meta])* $name:ident { $($number:literal $variant:ident $text:literal),+ })+) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name {
            #[default]
            $($variant = $number,)+
        }

        const _: () = {
            use $crate::json::{self, Json, Value};
            use $crate::protobuf::{Budget, Field, Raw};

            impl $name {
                pub fn from_number(number: u64) -> Result<Self, $crate::Error> {
                    match number {
                        $($number => Ok(Self::$variant),)+
                        _ => Err(json::expected(concat!("one of" $(, " ", $text)+))),
                    }
                }
            }

            impl Field for $name {
                const IS_NUMBER: bool = true;

                fn is_absent(&self) -> bool {
                    *self == Self::default()
                }

                fn put(&self, number: u64, out: &mut Vec<u8>) {
                    (*self as u64).put(number, out);
                }

                fn merge(&mut self, raw: Raw<'_>, _: &mut Budget) -> Result<(), $crate::Error> {
                    *self = Self::from_number(raw.number()?)?;
                    Ok(())
                }
            }

            impl Json for $name {
                fn write(&self, out: &mut String) {
                    out.extend(["\"", match self { $(Self::$variant => $text,)+ }, "\""]);
                }

                fn read(value: &Value, _: &mut Budget) -> Result<Self, $crate::Error> {
                    match value.as_str() {
                        $(Some($text) => Ok(Self::$variant),)+
                        _ => Self::from_number(value.as_u64().unwrap_or(u64::MAX)),
                    }
                }
            }
        };
    )+};
}

pub(crate) use enums;
