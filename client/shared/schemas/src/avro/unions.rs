//! Decides when the JSON of a union's value must name its branch in order to encode to it again.

use std::collections::BTreeSet;

use serde_json::Deserializer;

use super::{Kind, Schema, Type, TypeId};
use crate::tree::Tree;

impl Schema {
    /// Whether the encoder may take `json`, a value of `branch`, for one of another branch.
    pub(super) fn is_mistaken(&self, union: &Type, branch: TypeId, json: &str) -> bool {
        let Kind::Union(branches) = &union.kind else { return false };
        let Some(members) = json.strip_prefix('{') else {
            let is_other =
                |id: &TypeId| *id != branch && !matches!(self.types[*id].kind, Kind::Null);
            return !json.starts_with(['[', 'n', 't', 'f'])
                && branches.iter().any(is_other)
                && Tree::parse(json)
                    .is_ok_and(|it| self.branch_for(branches, &it) != Some(branch));
        };
        let first_name = Deserializer::from_str(members).into_iter::<String>().next();
        let first_name = first_name.and_then(Result::ok);
        let has_label =
            branches.iter().any(|id| Some(self.types[*id].label()) == first_name.as_deref());
        let index = branches.iter().take_while(|id| **id != branch).count();
        let is_shadowed =
            || branches[..index].iter().any(|earlier| self.may_take(*earlier, branch));
        has_label || *union.shadowed[index].get_or_init(is_shadowed)
    }

    /// Whether an object of `own` may fit `other`, as far as the names of their fields tell.
    fn may_take(&self, other: TypeId, own: TypeId) -> bool {
        match (&self.types[other].kind, &self.types[own].kind) {
            (Kind::Record { fields: others, .. }, Kind::Record { fields, .. }) => {
                let mut names = BTreeSet::from_iter(fields.iter().map(|field| &field.name));
                others.iter().all(|field| names.remove(&field.name) || field.default.is_some())
                    && names.is_empty()
            }
            (other, _) => matches!(other, Kind::Record { .. } | Kind::Map(_)),
        }
    }
}
