"""Prints what programs can name in package shoal: exports, base classes, members and parameters."""

import inspect
import re
import typing
from collections.abc import Coroutine

import shoal


def parameters(path, function):
    returns = typing.get_origin(inspect.signature(function).return_annotation)
    if inspect.iscoroutinefunction(function) or returns is Coroutine:
        yield f"{path} is awaited"
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD):
            yield f"{path}({position}: {p.name})"
        if p.kind in (p.KEYWORD_ONLY, p.POSITIONAL_OR_KEYWORD):
            yield f"{path}({p.name}=)"
        if p.default is not p.empty:
            yield f"{path}({p.name} is optional)"


def members(path, cls):
    for base in cls.__mro__:
        if not base.__name__.startswith("_"):
            yield f"{path} is a {base.__name__}"
        if not base.__module__.startswith("shoal"):
            continue
        assigned = re.findall(r"self\.(\w+)(?:: [^=\n]+)? = ", inspect.getsource(base))
        for name in [*vars(base), *inspect.get_annotations(base), *assigned]:
            if re.fullmatch(r"__a?(enter|exit|iter|next)__", name):
                yield f"{path}.{name}"
            elif not name.startswith("_"):
                yield from names(f"{path}.{name}", getattr(cls, name, None))


def names(path, value):
    yield path
    if inspect.ismodule(value):
        for name in value.__all__:
            yield from names(f"{path}.{name}", getattr(value, name))
    elif inspect.isclass(value):
        yield from members(path, value)
    elif inspect.isfunction(value):
        yield from parameters(path, value)


for line in sorted(set(names("shoal", shoal))):
    print("python", line)
