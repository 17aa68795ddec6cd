use synod_cluster::metadata::archive::Extent;

use super::*;
use crate::format::Root;
use crate::testing::{Memory, done, topic};

/// Parses `a1 b2>a1 c0 d3!`: ids with the numbers of their claims, `>` before an adoption, and `!`
/// for unreadable claims. The first is the own cluster. Each has one root, named by its id.
fn clusters(text: &str) -> Clusters {
    let numbered = |word: &str| (word[..1].to_owned(), word[1..2].parse().unwrap());
    let mut all =
        Clusters { own: text[..1].into(), adopted: BTreeMap::new(), published: BTreeMap::new() };
    for word in text.split(' ') {
        let (id, number) = numbered(word);
        let adopted = BTreeMap::from_iter(word.split('>').skip(1).map(numbered));
        let mut extent = Extent::default();
        extent.object.name.clone_from(&id);
        if id == all.own {
            all.adopted.clone_from(&adopted);
        }
        let roots = vec![Root { origin: topic(1), partition: 0, extent }];
        let claims = Claims { roots, adopted, ..Claims::default() };
        let claims = if word.ends_with('!') { Err("corrupt".into()) } else { Ok(claims) };
        let published = match number {
            0 => Published::Nothing,
            _ => Published::Claims { number, claims },
        };
        all.published.insert(id, published);
    }
    all
}

#[test]
fn only_an_adoption_that_no_later_claims_contradict_ends_a_cluster() {
    for (case, text, owned, honoured) in [
        ("alone", "a1", "a", Some("")),
        ("a drill", "a1 b1", "a", Some("b")),
        ("adopted", "b1>a3 a3", "ab", Some("")),
        ("adopted from an older release", "b1>a0 a0", "ab", Some("")),
        ("adopted, but running", "b1>a3 a4", "b", Some("a")),
        ("adopted twice", "c1>a3 b1>a3 a3", "ac", Some("b")),
        ("inherited", "c1>b2 b2>a3 a3", "abc", Some("")),
        ("nothing is inherited from a running cluster", "c1>b1 b2>a3 a3", "c", Some("b")),
        ("adopted by another", "a1 b1 c1>b1", "a", Some("c")),
        ("each adopts the other", "a1>b1 b1>a1", "ab", Some("")),
        ("unreadable claims", "a1 b1!", "a", None),
        ("unreadable claims of an ended cluster", "a1>b1 b1!", "ab", Some("")),
    ] {
        let all = clusters(text);
        assert_eq!(String::from_iter(all.owned()), owned, "{case}");
        let names = |roots: Vec<&Root>| {
            String::from_iter(roots.iter().map(|root| &*root.extent.object.name))
        };
        assert_eq!(all.roots_of_others().ok().map(names).as_deref(), honoured, "{case}");
    }
}

#[test]
fn cluster_without_claims_counts_until_it_is_adopted() {
    assert_eq!(clusters("c1>a0 a0 b0").without_claims().unwrap(), "b");
    assert_eq!(clusters("c0>a0>b0 a0 b0").without_claims(), None);
}

#[test]
fn clusters_and_backups_stay_known_when_listings_lack_them() {
    let (memory, objects) = Memory::new();
    let claims = Claims { backups: ["monday.b.7.json".into()].into(), ..Claims::default() };
    done(objects.put_claims("b", 9, &Claims::default()));
    done(objects.put_claims("b", 10, &claims));
    done(objects.put_as("clusters/.DS_Store".into(), Vec::new()));
    let mut seen = Seen::default();
    assert_eq!(done(objects.read_all_claims(&mut seen)).len(), 1);

    memory.state().lists_nothing = true;
    let all = done(objects.read_all_claims(&mut seen));
    assert!(matches!(&all["b"], Published::Claims { number: 10, claims: Ok(it) } if *it == claims));
    assert_eq!(seen.backups, claims.backups);

    memory.state().objects.clear();
    let all = done(objects.read_all_claims(&mut seen));
    assert!(matches!(all["b"], Published::Claims { claims: Err(_), .. }));
}
