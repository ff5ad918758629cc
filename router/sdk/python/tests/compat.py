"""Prints what would break a program that moves from one version of the package to another.

Usage: compat.py OLD NEW, where both are directories of the package. scripts/sdk-compat runs it.

It imports both, because the blocking client and the dataclasses get their methods at run time.
"""

import ast
import asyncio
import importlib.util
import inspect
import re
import sys
import types
import typing
from collections.abc import Callable, Coroutine, Iterator
from inspect import Parameter
from pathlib import Path

# The special methods that programs use through statements and operators.
PROTOCOL = re.compile(r"__(a?(enter|exit|iter|next)|await|bool|call|contains|getitem|len)__")
# Only the clients create these, so their constructors are not public.
CREATED_BY_CLIENTS = {"AsyncClaim", "AsyncSnapshot", "AsyncTransaction", "Claim", "Snapshot", "Transaction"}
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def compare_packages(old: types.ModuleType, new: types.ModuleType) -> Iterator[str]:
    for name in old.__all__:
        if name in new.__all__:
            yield from compare(name, getattr(old, name), getattr(new, name))
        else:
            yield f"{name}: removed"


def compare(path: str, old: object, new: object) -> Iterator[str]:
    if kind_of(old) != kind_of(new):
        yield f"{path}: changed from {kind_of(old)} to {kind_of(new)}"
    elif isinstance(old, type) and isinstance(new, type):
        yield from compare_classes(path, old, new)
    elif inspect.isroutine(old) and inspect.isroutine(new):
        yield from compare_calls(path, old, new)
    elif typing.get_origin(old):
        yield from compare_inputs(path, old, new)


def kind_of(value: object) -> str:
    if isinstance(value, type):
        return "class"
    if asyncio.iscoroutinefunction(value):  # in Python 3.11, inspect does not know the mark of a plain function
        return "coroutine"
    is_method_descriptor = isinstance(value, property) and callable(value)
    return "function" if inspect.isroutine(value) or is_method_descriptor else "attribute"


def compare_classes(path: str, old: type, new: type) -> Iterator[str]:
    bases = {base.__name__ for base in new.__mro__}
    for base in old.__mro__:
        if base.__name__ not in bases and not base.__name__.startswith("_"):
            yield f"{path}: is no {base.__name__}"
    if path not in CREATED_BY_CLIENTS:
        yield from compare_calls(path, old, new)
    remaining = members_of(new)
    for name in sorted(members_of(old)):
        if name not in remaining:
            yield f"{path}.{name}: removed"
        elif hasattr(old, name) and getattr(old, name) is not getattr(new, name, None):
            yield from compare(f"{path}.{name}", getattr(old, name), getattr(new, name, None))


def members_of(cls: type) -> set[str]:
    """Returns the public names of a class, with the attributes that its methods assign."""
    names = set(dir(cls))
    for base in cls.__mro__:
        if not base.__module__.startswith("miruvor"):
            continue
        names.update(inspect.get_annotations(base))
        for node in ast.walk(ast.parse(inspect.getsource(base))):
            if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                if ast.unparse(node.value) == "self":
                    names.add(node.attr)
    return {name for name in names if not name.startswith("_") or PROTOCOL.fullmatch(name)}


def compare_calls(path: str, old: Callable[..., object], new: Callable[..., object]) -> Iterator[str]:
    before = inspect.signature(old, eval_str=True)
    after = inspect.signature(new, eval_str=True)
    for position, (name, was) in enumerate(before.parameters.items()):
        where = f"{path}({name})"
        parameter = after.parameters.get(name)
        if parameter is None:
            yield f"{where}: removed"
            continue
        if parameter.kind not in (was.kind, Parameter.POSITIONAL_OR_KEYWORD):
            yield f"{where}: became {parameter.kind.description}"
        elif was.kind in POSITIONAL and list(after.parameters).index(name) != position:
            yield f"{where}: moved"
        if was.default is not Parameter.empty and repr(was.default) != repr(parameter.default):
            yield f"{where}: lost the default {was.default!r}"
        yield from compare_inputs(where, was.annotation, parameter.annotation)
    for name, parameter in after.parameters.items():
        if name not in before.parameters and parameter.default is Parameter.empty and parameter.kind not in VARIADIC:
            yield f"{path}({name}): became required"
    if not fits(result_of(after), result_of(before)):
        yield f"{path}: returns {name_of(after.return_annotation)}"


def result_of(signature: inspect.Signature) -> object:
    """Gives the same for an async def and for a function that returns its coroutine. kind_of tells which to await."""
    result = signature.return_annotation
    return typing.get_args(result)[-1] if typing.get_origin(result) is Coroutine else result


def compare_inputs(path: str, old: object, new: object) -> Iterator[str]:
    for alternative in alternatives_of(old):
        if not fits(alternative, new):
            yield f"{path}: does not accept {name_of(alternative)}"


def fits(source: object, target: object) -> bool:
    """Reports whether two annotations are equal, except for further alternatives in the unions of target."""
    return all(any(fits_one(one, other) for other in alternatives_of(target)) for one in alternatives_of(source))


def fits_one(source: object, target: object) -> bool:
    origin = typing.get_origin(source)
    if origin is not typing.get_origin(target):
        # A generic class of the package fits wherever its base does.
        for base in getattr(origin, "__orig_bases__", ()):
            if typing.get_origin(base) is typing.get_origin(target) is not None:
                return fits_one(base[typing.get_args(source)], target)
    if origin is None or origin is not typing.get_origin(target):
        return name_of(source) == name_of(target)
    ours, theirs = typing.get_args(source), typing.get_args(target)
    return len(ours) == len(theirs) and all(map(fits, ours, theirs))


def alternatives_of(annotation: object) -> tuple[object, ...]:
    if typing.get_origin(annotation) in (typing.Union, types.UnionType, typing.Literal):
        return typing.get_args(annotation)
    return (type(None) if annotation is None else annotation,)


def name_of(annotation: object) -> str:
    """Leaves out the modules, which are private."""
    return re.sub(r"(\w+\.)+", "", inspect.formatannotation(annotation))


def load(name: str, directory: str) -> types.ModuleType:
    spec = importlib.util.spec_from_file_location(name, Path(directory, "__init__.py"))
    assert spec and spec.loader
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
    return sys.modules[name]


if __name__ == "__main__":
    for line in compare_packages(load("miruvor_old", sys.argv[1]), load("miruvor_new", sys.argv[2])):
        print(line)
