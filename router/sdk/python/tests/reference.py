"""Prints docs/reference/python.md.

Usage: reference.py DIRECTORY, which is that of the package. scripts/sdk runs it.

A blocking class shares a section with its asynchronous twin, from which it gets most of its methods at run time.
Griffe would need an extension to see those, and would then list every method twice.
"""

import ast
import re
import runpy
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

INTRODUCTION = """# Python reference

<!-- Made from router/sdk/python by "make sdk". Do not edit. -->

This page lists all that the package `miruvor` exports. The [guide](../guides/sdks.md) shows how to install and use it.

`Client` blocks, and `AsyncClient` is for asyncio. Each such pair of classes has one section. With the blocking class,
leave out `async` and `await`, and read the names of types without `Async`. A `Duration` is in seconds."""
FIRST = ["Client", "Transaction", "Snapshot", "Stream", "Claim"]
# Python's own protocol of generators.
HIDDEN = {"asend", "athrow", "send", "throw"}
WIDTH = 120

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass
class Export:
    """A class or a type alias, with the lines of its file."""

    node: ast.ClassDef | ast.Assign
    lines: list[str]

    def comment_above(self, node: ast.stmt) -> str:
        first = last = node.lineno - 1
        while self.lines[first - 1].lstrip().startswith("#"):
            first -= 1
        return " ".join(line.lstrip("# ") for line in self.lines[first:last])

    def body(self) -> list[ast.stmt]:
        return self.node.body if isinstance(self.node, ast.ClassDef) else []

    def functions(self) -> dict[str, Function]:
        return {node.name: node for node in self.body() if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))}

    def assignments(self) -> Iterator[tuple[str, ast.stmt]]:
        """Yields the public names that the class or its constructor assigns."""
        constructor = self.functions().get("__init__")
        for node in self.body() + (constructor.body if constructor else []):
            if isinstance(node, (ast.Assign, ast.AnnAssign)):
                name = name_of(node).removeprefix("self.")
                if not name.startswith("_") and (node in self.body() or name != name_of(node)):
                    yield name, node


class Page:
    def __init__(self, package: Path) -> None:
        self.limits = runpy.run_path(str(package / "_limits.py"))
        self.exports = dict(read_exports(package))

    def blocks(self) -> Iterator[str]:
        rest = [name for name in self.exports if name not in FIRST and not name.startswith("Async")]
        names = FIRST + sorted(rest, key=lambda name: (name.endswith("Error"), name))
        yield INTRODUCTION
        yield link_all(names)
        for name in names:
            yield f"## {name}"
            export = self.exports[name]
            if isinstance(export.node, ast.Assign):
                yield code(ast.unparse(export.node).replace("'", '"'))
                yield export.comment_above(export.node)
            else:
                yield from self.describe_class(name, self.exports.get("Async" + name, export), export)

    def describe_class(self, name: str, main: Export, blocking: Export) -> Iterator[str]:
        """main is the asynchronous twin, or the class itself if it has none."""
        twins = [main] if main is blocking else [main, blocking]
        yield code("\n".join(map(self.declare, twins)))
        docs = [doc_of(twin.node) for twin in twins]
        yield docs[0]
        if docs[-1] != docs[0]:
            yield f"**`{name}`:** {docs[-1]}"
        yield "\n".join(describe_fields(main))
        methods = {key: node for key, node in main.functions().items() if is_method(node)}
        yield link_all([f"{name}.{key}" for key in methods]) if len(methods) > 5 else ""
        own = blocking.functions()
        for key, method in methods.items():
            yield f"### {name}.{key}"
            yield code(self.sign(method))
            yield doc_of(method)
            if key not in own and key not in dict(blocking.assignments()):
                yield f"Only `Async{name}` has it."
            elif key in own and parameters_of(own[key]) != parameters_of(method):
                yield f"In the blocking `{name}`:"
                yield code(self.sign(own[key]))
                yield doc_of(own[key])
            elif key in own and ast.get_docstring(own[key]) not in (None, doc_of(method)):
                yield f"**In the blocking `{name}`:** {doc_of(own[key])}"
        for key, method in own.items():
            if is_method(method) and key not in methods:
                yield from (f"### {name}.{key}", code(self.sign(method)), doc_of(method), f"Only `{name}` has it.")

    def declare(self, export: Export) -> str:
        """Returns the constructor of a class that programs create, and otherwise its name and base."""
        node = export.node
        assert isinstance(node, ast.ClassDef)
        if node.decorator_list:  # a dataclass
            fields = [field for field in node.body if isinstance(field, ast.AnnAssign)]
            parameters = [self.parameter(name_of(field), field.annotation, field.value) for field in fields]
            return wrap(node.name, ["*" if text == "_: KW_ONLY" else text for text in parameters], "")
        if node.name.endswith("Client"):
            return wrap(node.name, self.parameters(export.functions()["__init__"]), "")
        bases = [text for text in map(ast.unparse, node.bases) if not text.startswith("_")]
        return f"class {node.name}" + (f"({', '.join(bases)})" if bases else "")

    def sign(self, method: Function) -> str:
        result = type_of(method.returns)
        awaited = re.fullmatch(r"Coroutine\[Any, Any, (.*)\]", result)
        keyword = "async def" if awaited or isinstance(method, ast.AsyncFunctionDef) else "def"
        return wrap(f"{keyword} {method.name}", self.parameters(method), f" -> {awaited[1] if awaited else result}")

    def parameters(self, function: Function) -> list[str]:
        args = function.args
        defaults: list[ast.expr | None] = [None] * (len(args.args) - len(args.defaults))
        defaults += args.defaults
        positional = [self.parameter(a.arg, a.annotation, value) for a, value in zip(args.args, defaults)]
        named = [self.parameter(a.arg, a.annotation, value) for a, value in zip(args.kwonlyargs, args.kw_defaults)]
        return positional[1:] + (["*", *named] if named else [])

    def parameter(self, name: str, annotation: ast.expr | None, default: ast.expr | None) -> str:
        if default is None:
            return f"{name}: {type_of(annotation)}"
        value = repr(self.limits[default.attr]) if isinstance(default, ast.Attribute) else ast.unparse(default)
        return f"{name}: {type_of(annotation)} = " + value.replace("'", '"')


def read_exports(package: Path) -> Iterator[tuple[str, Export]]:
    for statement in ast.parse((package / "__init__.py").read_text()).body:
        if isinstance(statement, ast.ImportFrom) and statement.module:
            source = (package / f"{statement.module}.py").read_text()
            nodes = [node for node in ast.parse(source).body if isinstance(node, (ast.ClassDef, ast.Assign))]
            declared = {name_of(node): node for node in nodes}
            for alias in statement.names:
                yield alias.name, Export(declared[alias.name], source.splitlines())


def describe_fields(export: Export) -> Iterator[str]:
    """Lists the attributes that have a comment, the properties, and the truth value."""
    for name, node in export.assignments():
        if comment := export.comment_above(node):
            yield f"- `{name}`: {comment}"
    for name, function in export.functions().items():
        if is_property(function) or name == "__bool__":
            label = "bool(...)" if name == "__bool__" else name
            yield f"- `{label}` (`{type_of(function.returns)}`): {doc_of(function)}"


def is_property(function: Function) -> bool:
    return "property" in map(ast.unparse, function.decorator_list)


def is_method(function: Function) -> bool:
    return not function.name.startswith("_") and function.name not in HIDDEN and not is_property(function)


def parameters_of(function: Function) -> list[str]:
    """Returns their names and types."""
    return [f"{a.arg}: {type_of(a.annotation)}" for a in function.args.args + function.args.kwonlyargs]


def name_of(node: ast.ClassDef | ast.Assign | ast.AnnAssign) -> str:
    if isinstance(node, ast.ClassDef):
        return node.name
    return ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)


def type_of(annotation: ast.expr | None) -> str:
    return ast.unparse(annotation).replace("'", "") if annotation else ""


def doc_of(node: ast.stmt) -> str:
    assert isinstance(node, (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef))
    return ast.get_docstring(node) or sys.exit(f"reference.py: {node.name} is public: give it a docstring")


def wrap(name: str, parameters: list[str], result: str) -> str:
    line = f"{name}({', '.join(parameters)}){result}"
    if len(line) <= WIDTH:
        return line
    unbreakable = ", ".join(parameter.replace(" ", "\0") for parameter in parameters)
    lines = textwrap.indent(textwrap.fill(unbreakable, WIDTH - 4), "    ").replace("\0", " ")
    return f"{name}(\n{lines}\n){result}"


def code(text: str) -> str:
    return f"```python\n{text}\n```"


def link_all(headings: list[str]) -> str:
    links = (f"[`{heading.split('.')[-1]}`](#{heading.lower().replace('.', '')})" for heading in headings)
    return textwrap.fill(", ".join(links), WIDTH)


if __name__ == "__main__":
    print("\n\n".join(filter(None, Page(Path(sys.argv[1])).blocks())))
