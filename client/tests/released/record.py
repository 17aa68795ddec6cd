"""Prints Rust code that uses the whole public API and the documented examples of a release.

Run it once for each release, in a checkout of that release:

    RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS='-Z unstable-options --output-format json' \\
        cargo doc --no-deps -p synod-client -p synod-wire -p synod-batch -p synod-etcd
    python3 record.py CHECKOUT [FILE...] > COMMIT.rs.in

Items and examples that one of the FILEs already has are left out. The script reads the JSON
format of rustdoc 1.95. What it prints is plain stable Rust.
"""

import argparse
import json
import re
from collections import defaultdict
from pathlib import Path

PRELUDE = re.compile(
    "AsRef|Box|Clone|Copy|Default|Eq|From|Into|IntoIterator|Iterator|Option|Ord|PartialEq|"
    "PartialOrd|Send|Sized|String|Sync|Vec"
)
# Paths of other crates that do not follow the rules of `Api.foreign`.
FOREIGN = {
    "clap_builder": "clap",
    "serde_core": "serde",
    "rustls_pki_types": "rustls::pki_types",
    "futures_core": "futures_util",
    "toml": "toml::de",
    "BoxFuture": "futures_util::future::BoxFuture",
    "CertifiedKey": "rustls::sign::CertifiedKey",
    "CryptoProvider": "rustls::crypto::CryptoProvider",
    "Instant": "tokio::time::Instant",
    "LocalBoxFuture": "futures_util::future::LocalBoxFuture",
    "Value": "serde_json::Value",
}
# Traits that programs cannot name, or do not depend on.
UNCHECKED = re.compile(
    "Drop|Freeze|RefUnwindSafe|StructuralPartialEq|TrivialClone|Unpin|UnsafeUnpin|UnwindSafe"
)


def tagged(value):
    """The tag and the content of an enum in rustdoc's JSON."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts):
    return f"<{', '.join(parts)}>" if parts else ""


class Api:
    """The items that a program can reach, and the text of their types."""

    def __init__(self, folder):
        self.crates = {file.stem: json.loads(file.read_text()) for file in folder.glob("*.json")}
        self.defined = {
            (tuple(entry["path"]), entry["kind"]): (name, int(number))
            for name, crate in self.crates.items()
            for number, entry in crate["paths"].items()
            if entry["crate_id"] == 0
        }
        self.items = []
        self.allows_additions = False
        self.paths = {}
        self.crate = self.self_type = self.elided = None
        for name, prefix in [("synod_client", ""), ("synod_etcd", "synod_etcd::")]:
            if name in self.crates:
                self.walk((name, self.crates[name]["root"]), prefix)

    def item(self, number):
        return self.crates[self.crate]["index"][str(number)]

    def resolve(self, crate, number):
        """The crate that defines an item and its number there; None outside the workspace."""
        local = self.crates[crate]["index"].get(str(number))
        if local and local["crate_id"] == 0:
            return crate, number
        entry = self.crates[crate]["paths"][str(number)]
        return self.defined.get((tuple(entry["path"]), entry["kind"]))

    def walk(self, module, prefix):
        crate, number = module
        index = self.crates[crate]["index"]
        for child in index[str(number)]["inner"]["module"]["items"]:
            key, name = (crate, child), index[str(child)]["name"]
            if use := index[str(child)]["inner"].get("use"):
                key, name = self.resolve(crate, use["id"]), use["name"]
                if use["is_glob"]:
                    self.walk(key, prefix)
                    continue
            self.items.append((prefix + name, key))
            self.paths.setdefault(key, prefix + name)
            if key and "module" in self.crates[key[0]]["index"][str(key[1])]["inner"]:
                self.walk(key, f"{prefix}{name}::")

    def foreign(self, parts):
        crate, name = parts[0], parts[-1]
        if crate in ("core", "alloc", "std"):
            is_plain = PRELUDE.fullmatch(name) or parts[1:] == ["result", "Result"]
            return name if is_plain else f"std::{parts[1]}::{name}"
        return FOREIGN.get(name, f"{FOREIGN.get(crate, crate)}::{name}")

    def path(self, path, constraints=()):
        """Raises KeyError for a type that programs cannot name."""
        if key := self.resolve(self.crate, path["id"]):
            name = self.paths[key]
        else:
            name = self.foreign(self.crates[self.crate]["paths"][str(path["id"])]["path"])
        if not path["args"]:
            return name + angled(constraints)
        kind, args = tagged(path["args"])
        if kind == "parenthesized":
            output = f" -> {self.type(args['output'])}" if args["output"] else ""
            return f"{name}({', '.join(map(self.type, args['inputs']))}){output}"
        parts = [self.argument(*tagged(arg)) for arg in args["args"]]
        for it in args["constraints"]:
            parts.append(f"{it['name']} = {self.type(it['binding']['equality']['type'])}")
        return name + angled([*parts, *constraints])

    def argument(self, kind, value):
        if kind == "lifetime":
            return self.elided if value == "'_" and self.elided else value
        return value["expr"] if kind == "const" else self.type(value)

    def type(self, value):
        kind, it = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return self.self_type if it == "Self" else it
            case "borrowed_ref":
                lifetime = it["lifetime"] or self.elided or ""
                words = [lifetime, "mut" * it["is_mutable"], self.type(it["type"])]
                return "&" + " ".join(filter(None, words))
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "impl_trait":
                return f"(impl {self.bounds(it)})"
            case "dyn_trait":
                return f"(dyn {' + '.join(self.path(each['trait']) for each in it['traits'])})"
            case "qualified_path":
                owner = self.type(it["self_type"])
                if "::" in owner:
                    owner = f"<{owner} as {self.path(it['trait'])}>"
                return f"{owner}::{it['name']}"
            case "function_pointer":
                inputs = ", ".join(self.type(each) for _, each in it["sig"]["inputs"])
                return f"fn({inputs}) -> {self.type(it['sig']['output'] or {'tuple': []})}"
        raise ValueError(value)

    def bounds(self, bounds):
        parts = []
        for kind, it in map(tagged, bounds):
            if kind == "trait_bound":
                parts.append("?" * (it["modifier"] == "maybe") + self.path(it["trait"]))
            elif kind == "outlives":
                parts.append(self.argument("lifetime", it))
        return " + ".join(parts)

    def generics(self, generics):
        """The declarations of generic parameters, their names, and their where clauses."""
        declared, names, clauses = [], [], []
        for parameter in generics["params"]:
            name, (kind, it) = parameter["name"], tagged(parameter["kind"])
            if it.get("is_synthetic"):
                continue
            bounds = self.bounds(it["bounds"]) if kind == "type" else ""
            if kind == "const":
                declared.append(f"const {name}: {self.type(it['type'])}")
            else:
                declared.append(f"{name}: {bounds}" if bounds else name)
            names.append(name)
        for kind, it in map(tagged, generics["where_predicates"]):
            if kind == "bound_predicate":
                clauses.append(f"{self.type(it['type'])}: {self.bounds(it['bounds'])}")
        return declared, names, clauses


def probe(generics, inputs, output, body, qualifier=""):
    """A function that is type-checked and never called."""
    declared, _, clauses = generics
    declared = sorted(declared, key=lambda it: not it.startswith("'"))
    head = f"{qualifier}fn f{angled(declared)}({', '.join(inputs)})"
    head += f" -> {output}" if output else ""
    head += f" where {', '.join(clauses)}" if clauses else ""
    return f"const _: () = {{ {head} {{ {body} }} }};"


def function(api, callee, it, outer=([], [], [])):
    declared, names, clauses = api.generics(it["generics"])
    declared, clauses = outer[0] + declared, outer[2] + clauses
    inputs = [f"a{n}: {api.type(each)}" for n, (_, each) in enumerate(it["sig"]["inputs"])]
    if inputs and it["sig"]["inputs"][0][0] == "self" and re.match("a0: &[^']", inputs[0]):
        inputs[0] = inputs[0].replace("&", "&'this ", 1)
        declared, api.elided = ["'this", *declared], "'this"
    try:
        output = it["sig"]["output"] and api.type(it["sig"]["output"])
    finally:
        api.elided = None
    types = [name for name in names if not name.startswith("'")]
    arguments = ", ".join(f"a{n}" for n in range(len(inputs)))
    call = f"{callee}{'::' * bool(types)}{angled(types)}({arguments})"
    is_async, is_const = it["header"]["is_async"], it["header"]["is_const"]
    qualifier = "async " * is_async + "const " * is_const
    return probe((declared, [], clauses), inputs, output, call + ".await" * is_async, qualifier)


def is_extensible(api, item):
    return api.allows_additions or "non_exhaustive" in item["attrs"]


def pattern(api, path, item, shape):
    """A match arm that names every public field with its type; without `..` if it was allowed."""
    _, it = tagged(shape)
    numbers = it["fields"] if isinstance(it, dict) else it or []
    is_partial = None in numbers or (isinstance(it, dict) and it["has_stripped_fields"])
    fields = [api.item(number) for number in numbers if number is not None]
    names = [re.sub("^(type|match)$", r"r#\1", field["name"]) for field in fields]
    bindings = [f"{name}: a{n}" for n, name in enumerate(names)]
    bindings += [".."] * (is_partial or is_extensible(api, item))
    types = [api.type(field["inner"]["struct_field"]) for field in fields]
    checks = "".join(f"let _: &{each} = a{n}; " for n, each in enumerate(types))
    return f"{path} {{ {', '.join(bindings)} }} => {{ {checks}}}"


def contents(api, path, item):
    kind, it = tagged(item["inner"])
    generics = api.generics(it["generics"])
    api.self_type = path + angled(generics[1])
    if kind == "struct":
        arms = [pattern(api, path, item, it["kind"])]
    else:
        arms = [
            pattern(api, f"{path}::{each['name']}", each, each["inner"]["variant"]["kind"])
            for each in map(api.item, it["variants"])
        ]
        arms += ["_ => {}"] * (is_extensible(api, item) or it["has_stripped_variants"])
    return probe(generics, [f"it: &{api.self_type}"], None, f"match it {{ {' '.join(arms)} }}")


def members(api, owner, numbers, generics):
    for member in map(api.item, numbers):
        kind, it = tagged(member["inner"])
        name = f"<{owner}>::{member['name']}"
        if kind == "function":
            yield function(api, name, it, generics)
        elif kind == "assoc_const":
            yield probe(generics, [], None, f"let _: {api.type(it['type'])} = {name};")


def associated_types(api, numbers):
    return [
        f"{each['name']} = {api.type(each['inner']['assoc_type']['type'])}"
        for each in map(api.item, numbers)
        if "assoc_type" in each["inner"]
    ]


def implementations(api, numbers):
    traits = defaultdict(list)
    for it in (api.item(number)["inner"]["impl"] for number in numbers):
        trait = it["trait"]
        if (
            it["blanket_impl"]
            or it["is_negative"]
            or (trait and UNCHECKED.fullmatch(trait["path"]))
        ):
            continue
        api.elided = trait and "'static"
        try:
            api.self_type = api.type(it["for"])
            generics = api.generics(it["generics"])
            name = trait and api.path(trait, associated_types(api, it["items"]))
        except KeyError:
            continue
        finally:
            api.elided = None
        if trait:
            traits[json.dumps([api.self_type, generics])].append(name)
        else:
            yield from members(api, api.self_type, it["items"], generics)
    for key, names in traits.items():
        owner, generics = json.loads(key)
        yield probe(generics, [f"it: {owner}"], f"impl {' + '.join(sorted(names))}", "it")


def uses(api, path, key):
    """Lines that compile only while the item has its released name, type and contents."""
    # The types of the command line gain a variant or a field with every command or flag.
    is_command = path.startswith("cli::")
    if not key or api.paths[key] != path:
        yield f"use {path} as _;"
        return
    api.crate = key[0]
    item = api.item(key[1])
    kind, it = tagged(item["inner"])
    if kind in ("struct", "enum"):
        yield f"use {path} as _;" if is_command else contents(api, path, item)
        yield from implementations(api, it["impls"])
    elif kind == "function":
        yield function(api, path, it)
    elif kind == "constant":
        yield f"const _: {api.type(it['type'])} = {path};"
    elif kind == "type_alias":
        generics = api.generics(it["generics"])
        yield probe(generics, [f"it: {path}{angled(generics[1])}"], api.type(it["type"]), "it")
    elif kind == "trait":
        declared, names, clauses = api.generics(it["generics"])
        api.self_type, name = "This", path + angled(names)
        generics = ([f"This: {name}", *declared], [], clauses)
        yield from members(api, f"This as {name}", it["items"], generics)
    if kind not in ("struct", "enum", "function", "constant", "type_alias"):
        yield f"use {path} as _;"


def examples(text, is_rust_by_default):
    """The attributes and bodies of functions that compile or run the examples as rustdoc does."""
    for info, code in re.findall(r"^```(.*)\n((?:.*\n)*?)```$", text, flags=re.MULTILINE):
        tags = set(filter(None, info.split(",")))
        if tags <= {"rust", "no_run"} and (is_rust_by_default or "rust" in tags):
            code = re.sub(r"^( *)#( |$)", r"\1", code, flags=re.MULTILINE)
            if "fn main(" in code:
                code += "let _ = std::process::Termination::report(main());\n"
            elif code.rstrip().endswith("(())"):
                code = f"fn run() -> Result<(), impl std::fmt::Debug> {{\n{code}}}\n"
                code += 'run().expect("the example succeeds");\n'
            yield "" if "no_run" in tags else "#[test]\n", code


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("checkout", type=Path)
    parser.add_argument("files", type=Path, nargs="*", help="records of other releases")
    parser.add_argument(
        "--superseded", action="store_true", help="allow the variants and fields of later releases"
    )
    args = parser.parse_args()
    checkout, is_superseded = args.checkout, args.superseded
    known = "".join(file.read_text() for file in args.files)
    api = Api(checkout / "target/doc")
    print("// Generated by record.py from a release. Do not edit it to make a test pass.\n")
    print("mod api {\nuse synod_client::*;")
    for path, key in sorted(api.items, key=lambda it: it[0]):
        api.allows_additions = False
        exact = list(uses(api, path, key))
        api.allows_additions = is_superseded
        for line, printed in zip(exact, uses(api, path, key), strict=True):
            if line not in known:
                print(printed)
    print("}")
    texts = [
        (item["name"] or "impl", item["docs"] or "", True)
        for _, crate in sorted(api.crates.items())
        for _, item in sorted(crate["index"].items(), key=lambda it: int(it[0]))
        if item["crate_id"] == 0
    ]
    for page in [checkout / "README.md", *sorted(checkout.glob("docs/**/*.md"))]:
        texts.append((page.stem.replace("-", "_"), page.read_text(), False))
    counts = defaultdict(int)
    for name, text, is_rust_by_default in texts:
        # Programs reach this package through the client.
        public_text = text.replace("synod_security::", "synod_client::security::")
        for attribute, code in examples(public_text, is_rust_by_default):
            if code not in known:
                counts[name] += 1
                print(f"\n{attribute}fn example_{name}_{counts[name]}() {{\n{code}}}")


if __name__ == "__main__":
    main()
