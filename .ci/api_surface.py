"""Prepares the input of cargo-semver-checks for `.ci/api`, and checks the rules that the tool does not know.

    api_surface.py BASELINE CURRENT BASELINE.json CURRENT.json

BASELINE and CURRENT are folders with cargo's `metadata.json` and rustdoc's JSON of each library of the workspace.

cargo-semver-checks reads one crate at a time, and does not see an item that is re-exported from another crate. It would
check nothing of `kv_demo`, and would report an item as removed that has only moved to another crate. So each side is
linked into a single crate, whose top-level modules are the offered libraries. An item of an internal crate is then
public exactly if an offered library re-exports it, and is compared under the paths that users write.
"""

import gc
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any

# The packages that are offered as libraries. All others must say that they are internal.
OFFERED = (
    "rumormill",
    "rumormill-mio",
    "rumormill-tokio",
    "rumormill-sim",
    "rumormill-group",
    "rumormill-store",
    "rumormill-lock",
    "rumormill-coord",
    "rumormill-redis",
    "kv-demo",
)
INTERNAL = "//! Internal"
LIBRARY_KINDS = {"lib", "rlib", "dylib", "cdylib", "staticlib", "proc-macro"}
ROOT = 0


def read_libraries(folder: Path) -> dict[str, Json]:
    """Returns the packages that have a library, by name. Each gets the library's target as `library`."""
    packages = json.loads((folder / "metadata.json").read_bytes())["packages"]
    return {
        package["name"]: package | {"library": target}
        for package in packages
        for target in package["targets"]
        if LIBRARY_KINDS.intersection(target["kind"])
    }


def prune_item(index: Json, item: Json) -> None:
    """Removes the children of an item that say nothing about the API. They would take most of the check's time."""
    ((kind, inner),) = item["inner"].items()
    if kind in ("struct", "enum", "union"):
        # Rustdoc repeats each `impl<T> Trait for T` at every type.
        inner["impls"] = [it for it in inner["impls"] if not index[str(it)]["inner"]["impl"]["blanket_impl"]]
    elif kind == "impl" and "automatically_derived" in item["attrs"]:
        inner["items"] = []
    elif kind == "module" or (kind == "impl" and inner["trait"] is None):
        public = [index[str(it)] for it in inner["items"] if index[str(it)]["visibility"] == "public"]
        # A private item hides an item of the same name that a glob re-exports.
        if not any(it["inner"].get("use", {}).get("is_glob") for it in public):
            inner["items"] = [it["id"] for it in public]
    if kind == "module":
        inner["is_crate"] = False


def reveal_former_name(item: Json) -> None:
    """Keeps a re-export under a former name in the checked API, although the documentation no longer shows it."""
    if "use" in item["inner"] and (item["docs"] or "").startswith("Former name of "):
        item["attrs"] = [it for it in item["attrs"] if "#[doc(hidden)]" not in json.dumps(it)]


class Linker:
    """Links rustdoc's JSON of several crates into that of one crate.

    Each file numbers the items by itself. An item that another crate can refer to also has an entry in `paths`, with
    the place of its definition, which is the same in all files.
    """

    def __init__(self, crates: dict[str, Json]) -> None:
        self.crates = crates
        self.ids: dict[tuple[object, ...], int] = {}
        # The crate and the number there, for each new number.
        self.definitions: dict[int, tuple[str, str]] = {}
        self.paths: dict[int, Json] = {}
        self.pending: list[int] = []
        self.exported = {
            (summary["kind"], *summary["path"]): (name, old)
            for name, crate in crates.items()
            for old, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and old in crate["index"]
        }

    def resolve(self, name: str, old: str) -> int:
        """Returns the new number of an item that crate `name` refers to, and queues the item when it is first seen."""
        summary = self.crates[name]["paths"].get(old)
        key: tuple[object, ...] = (name, old)
        is_foreign = summary is not None and summary["crate_id"] != 0
        if is_foreign:
            key = (summary["kind"], *summary["path"])
            if key in self.exported:
                return self.resolve(*self.exported[key])
        if key not in self.ids:
            new = self.ids[key] = len(self.ids) + 1
            if summary is not None:
                self.paths[new] = summary | {"crate_id": int(is_foreign)}
            if not is_foreign and old in self.crates[name]["index"]:
                self.definitions[new] = (name, old)
                self.pending.append(new)
        return self.ids[key]

    def renumber(self, name: str, value: Json) -> Json:
        """Copies an item's `inner`, or a part of it, with new numbers. Each integer there refers to an item."""
        if type(value) is int:
            return self.resolve(name, str(value))
        if isinstance(value, list):
            return [self.renumber(name, element) for element in value]
        if isinstance(value, dict):
            return {key: self.renumber(name, element) for key, element in value.items()}
        return value

    def copy_item(self, new: int) -> Json:
        name, old = self.definitions[new]
        index = self.crates[name]["index"]
        item = index[old]
        prune_item(index, item)
        reveal_former_name(item)
        # Only `pub` matters, and `pub(in path)` would refer to a module that is left out.
        visibility = item["visibility"] if isinstance(item["visibility"], str) else "crate"
        inner = self.renumber(name, item["inner"])
        return item | {"id": new, "crate_id": 0, "docs": None, "links": {}, "visibility": visibility, "inner": inner}

    def link(self, offered: list[str]) -> Json:
        """Returns a crate that has the crates `offered` as modules, and all items that those refer to."""
        modules = [self.resolve(name, str(self.crates[name]["root"])) for name in offered]
        index = {}
        while self.pending:
            new = self.pending.pop()
            index[new] = self.copy_item(new)
        inner = {"module": {"is_crate": True, "is_stripped": False, "items": modules}}
        index[ROOT] = index[modules[0]] | {"id": ROOT, "name": "api", "attrs": [], "inner": inner}
        self.paths[ROOT] = {"crate_id": 0, "path": ["api"], "kind": "module"}
        return self.crates[offered[0]] | {"root": ROOT, "index": index, "paths": self.paths, "external_crates": {}}


def link_workspace(folder: Path, libraries: dict[str, Json]) -> Json:
    names = {package: it["library"]["name"] for package, it in libraries.items()}
    crates = {name: json.loads((folder / f"{name}.json").read_bytes()) for name in names.values()}
    return Linker(crates).link([names[package] for package in OFFERED if package in names])


def is_hidden(item: Json) -> bool:
    return "#[doc(hidden)]" in json.dumps(item["attrs"])


def walk_public(index: Json, module: int, path: str, parents: tuple[int, ...] = ()) -> Iterator[tuple[str, Json]]:
    """Yields the items below a module that `cargo doc` shows, once for each path that leads to them."""
    if module in parents:
        return
    for child in index[module]["inner"]["module"]["items"]:
        item = index.get(child)
        if item is None or item["visibility"] != "public" or is_hidden(item):
            continue
        name = item["name"]
        if use := item["inner"].get("use"):
            name, item = None if use["is_glob"] else use["name"], index.get(use["id"])
            if item is None or is_hidden(item):
                continue
        below = f"{path}::{name}" if name else path
        if "module" in item["inner"]:
            yield from walk_public(index, item["id"], below, (*parents, module))
        elif name:
            yield below, item


def is_exhaustive(index: Json, item: Json) -> bool:
    """Returns whether an item is a struct or an enum to which nothing can be added without breaking its users."""
    if "non_exhaustive" in item["attrs"]:
        return False
    if "struct" not in item["inner"]:
        return "enum" in item["inner"]
    kind = item["inner"]["struct"]["kind"]
    fields = [] if kind == "unit" else kind["tuple"] if "tuple" in kind else kind["plain"]["fields"]
    return all(index[field]["visibility"] == "public" for field in fields)


def check_new_types(baseline: Json, current: Json) -> Iterator[str]:
    released = {path for path, _ in walk_public(baseline["index"], ROOT, "")}
    index = current["index"]
    items = list(walk_public(index, ROOT, ""))
    known = {item["id"] for path, item in items if path in released}
    for path, item in items:
        if item["id"] not in known and is_exhaustive(index, item):
            known.add(item["id"])
            yield f"{path[2:]} is new and exhaustive: mark it #[non_exhaustive], or give it a private field"


def list_default_features(features: dict[str, list[str]], feature: str = "default") -> set[str]:
    enabled = [it for it in features.get(feature, []) if it in features]
    return set(enabled).union(*(list_default_features(features, it) for it in enabled))


def check_packages(baseline: dict[str, Json], current: dict[str, Json]) -> Iterator[str]:
    for name, package in current.items():
        source = Path(package["library"]["src_path"])
        if name not in OFFERED and not source.read_text(encoding="utf-8").startswith(INTERNAL):
            yield f"{name} is neither checked nor internal: begin {source} with '{INTERNAL}', or add it to OFFERED"
    for name in OFFERED:
        if name not in current:
            yield f"the library {name} is gone: restore it"
        elif name in baseline:
            old, new = baseline[name]["features"], current[name]["features"]
            for feature in sorted(old.keys() - new.keys() - {"default"}):
                yield f"{name} has lost the feature {feature}: keep it, even if it does nothing"
            for feature in sorted(list_default_features(old) - list_default_features(new)):
                yield f"{name} no longer has the feature {feature} by default: add it to 'default'"


def main() -> int:
    # The collector would traverse the millions of parsed objects again and again, and none of them is in a cycle.
    gc.disable()
    baseline_folder, current_folder, baseline_file, current_file = map(Path, sys.argv[1:])
    baseline_libraries, current_libraries = read_libraries(baseline_folder), read_libraries(current_folder)
    baseline = link_workspace(baseline_folder, baseline_libraries)
    current = link_workspace(current_folder, current_libraries)
    baseline_file.write_text(json.dumps(baseline), encoding="utf-8")
    current_file.write_text(json.dumps(current), encoding="utf-8")
    errors = [*check_packages(baseline_libraries, current_libraries), *check_new_types(baseline, current)]
    for error in errors:
        print(f"error: {error}", file=sys.stderr)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
