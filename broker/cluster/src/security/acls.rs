//! ACLs and their evaluation.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use serde::{Deserialize, Serialize};
use synod_wire::security::{Acl, Operation, PatternType, Permission, ResourceType, UNKNOWN_GROUPS};

/// As a resource's name: all of them. As a host: any.
const WILDCARD: &str = "*";
const EVERYBODY: &str = "User:*";
const GROUP: &str = "Group:";

/// All rules by resource, then by principal: a decision looks only at those that concern it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls(BTreeMap<(ResourceType, PatternType), ByName>);

type ByName = Map<Arc<str>, ByPrincipal>;
type ByPrincipal = Map<Arc<str>, Set<Acl>>;

/// What somebody wants to do to a kind of resource.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// With its type: `User:alice`.
    pub principal: &'a str,
    /// The groups in the user's token: `Group:billing`, or only [`UNKNOWN_GROUPS`].
    pub groups: &'a [String],
    pub host: IpAddr,
    pub operation: Operation,
    pub resource_type: ResourceType,
}

/// What the rules say of an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    /// This rule allows or denies it.
    Rule(&'a Acl),
    /// The resource has rules, and none is about this.
    NotAllowed,
    /// The resource has no rules at all.
    NoRules,
}

impl Decision<'_> {
    pub fn allows(self, without_rules: bool) -> bool {
        match self {
            Decision::Rule(acl) => acl.permission == Permission::Allow,
            Decision::NotAllowed => false,
            Decision::NoRules => without_rules,
        }
    }
}

impl Acls {
    /// A rule that denies wins over all that allow.
    pub fn decide(&self, access: &Access<'_>, name: &str) -> Decision<'_> {
        self.decide_pattern(access, PatternType::Literal, name, |_| true)
    }

    /// As [`Acls::decide`], but a wildcard or a shorter prefix can only deny.
    pub fn decide_by_name(&self, access: &Access<'_>, name: &str) -> Decision<'_> {
        let counts = |acl: &Acl| acl.permission == Permission::Deny || acl.name == name;
        self.decide_pattern(access, PatternType::Literal, name, counts)
    }

    /// Whether the access is allowed to any resource of its kind.
    pub fn decide_any(&self, access: &Access<'_>) -> Decision<'_> {
        let of_kind = self.0.iter().filter(|((kind, _), _)| *kind == access.resource_type);
        let rules = of_kind.flat_map(|(_, names)| names.values()).flat_map(|it| access.rules(it));
        let mut decisions =
            rules.map(|acl| self.decide_pattern(access, acl.pattern_type, &acl.name, |_| true));
        decisions.find(|it| it.allows(false)).unwrap_or_else(|| self.decide(access, WILDCARD))
    }

    /// What is said of all that a pattern stands for.
    fn decide_pattern(
        &self,
        access: &Access<'_>,
        pattern: PatternType,
        name: &str,
        counts: impl Fn(&Acl) -> bool,
    ) -> Decision<'_> {
        let names = |pattern| self.0.get(&(access.resource_type, pattern));
        let literals = [(pattern == PatternType::Literal).then_some(name), Some(WILDCARD)];
        let literal = literals.into_iter().filter_map(|it| names(PatternType::Literal)?.get(it?));
        let prefixed = names(PatternType::Prefixed).into_iter().flat_map(|it| prefixes(it, name));
        let mut decision = Decision::NoRules;
        for rules in literal.chain(prefixed) {
            if decision == Decision::NoRules {
                decision = Decision::NotAllowed;
            }
            for acl in access.rules(rules).filter(|acl| counts(acl)) {
                decision = Decision::Rule(acl);
                if acl.permission == Permission::Deny {
                    return decision;
                }
            }
        }
        decision
    }

    /// All rules, in their order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let resources = self.0.values().flat_map(ByName::values);
        resources.flat_map(|rules| rules.values().flatten())
    }

    pub(super) fn contains(&self, acl: &Acl) -> bool {
        let names = self.0.get(&(acl.resource_type, acl.pattern_type));
        let rules = names.and_then(|names| names.get(&*acl.name)?.get(&*acl.principal));
        rules.is_some_and(|rules| rules.contains(acl))
    }

    pub(super) fn add(&mut self, acl: &Acl) {
        self.change(acl, |rules| rules.insert_mut(acl.clone()));
    }

    pub(super) fn remove(&mut self, acl: &Acl) {
        self.change(acl, |rules| _ = rules.remove_mut(acl));
    }

    /// Leaves no empty map behind: that a resource has no rules means something.
    fn change(&mut self, acl: &Acl, change: impl FnOnce(&mut Set<Acl>)) {
        let names = self.0.entry((acl.resource_type, acl.pattern_type)).or_default();
        let mut principals = names.get(&*acl.name).cloned().unwrap_or_default();
        let mut rules = principals.get(&*acl.principal).cloned().unwrap_or_default();
        change(&mut rules);
        match rules.is_empty() {
            true => _ = principals.remove_mut(&*acl.principal),
            false => principals.insert_mut(acl.principal.as_str().into(), rules),
        }
        match principals.is_empty() {
            true => _ = names.remove_mut(&*acl.name),
            false => names.insert_mut(acl.name.as_str().into(), principals),
        }
        self.0.retain(|_, names| !names.is_empty());
    }
}

/// The rules of all prefixes of `name`. They sort before it, and whatever stands between a prefix
/// and the name begins with that prefix, too: so each look shortens what is left to look for.
fn prefixes<'a>(names: &'a ByName, mut name: &str) -> impl Iterator<Item = &'a ByPrincipal> {
    std::iter::from_fn(move || {
        loop {
            let (found, rules) = names.range::<str, _>((Unbounded, Included(name))).next_back()?;
            if name.starts_with(&**found) {
                name = &name[..found.char_indices().next_back()?.0];
                return Some(rules);
            }
            let shared = name.chars().zip(found.chars()).take_while(|(a, b)| a == b);
            name = &name[..shared.map(|(c, _)| c.len_utf8()).sum()];
        }
    })
}

impl Access<'_> {
    /// The user and their groups.
    pub fn principals(&self) -> impl Iterator<Item = &str> {
        [self.principal].into_iter().chain(self.groups.iter().map(String::as_str))
    }

    pub fn has_unknown_groups(&self) -> bool {
        self.groups == [UNKNOWN_GROUPS]
    }

    /// Of a resource's rules, those that are about this.
    fn rules<'a>(&self, rules: &'a ByPrincipal) -> impl Iterator<Item = &'a Acl> {
        let own = self.principals().chain([EVERYBODY]).filter_map(|it| rules.get(it));
        let possible = self.has_unknown_groups().then(|| group_denials(rules));
        own.flatten().chain(possible.into_iter().flatten()).filter(|acl| {
            let is_host =
                || acl.host.parse().is_ok_and(|it: IpAddr| it.to_canonical() == self.host);
            covers(acl, self.operation) && (acl.host == WILDCARD || is_host())
        })
    }
}

fn group_denials(rules: &ByPrincipal) -> impl Iterator<Item = &Acl> {
    let following = rules.range::<str, _>((Included(GROUP), Unbounded));
    let of_groups = following.take_while(|(principal, _)| principal.starts_with(GROUP));
    of_groups.flat_map(|(_, acls)| acls).filter(|it| it.permission == Permission::Deny)
}

/// Whoever may use or change something may look at it. A denial implies nothing.
fn covers(acl: &Acl, operation: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let is_implied = matches!(
        (acl.operation, operation),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    );
    [All, operation].contains(&acl.operation) || is_implied && acl.permission == Permission::Allow
}

/// Chooses rules; `None` is "any".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub pattern: PatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PatternFilter {
    #[default]
    Any,
    /// Every rule that affects the resource of the filter's name.
    Match,
    Only(PatternType),
}

impl AclFilter {
    pub fn matches(&self, acl: &Acl) -> bool {
        fn fits<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == value)
        }
        let is_named = match (self.pattern, &self.name, acl.pattern_type) {
            (PatternFilter::Only(wanted), _, pattern) if wanted != pattern => false,
            (PatternFilter::Match, Some(name), PatternType::Prefixed) => {
                name.starts_with(&acl.name)
            }
            (PatternFilter::Match, ..) if acl.name == WILDCARD => true,
            _ => fits(&self.name, &acl.name),
        };
        is_named
            && fits(&self.resource_type, &acl.resource_type)
            && fits(&self.principal, &acl.principal)
            && fits(&self.host, &acl.host)
            && fits(&self.operation, &acl.operation)
            && fits(&self.permission, &acl.permission)
    }
}
