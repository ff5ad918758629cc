"""The namespace and the database of a client. The router translates the keys."""

import re
from collections.abc import Iterable

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_DATABASES = 16
_PREFIX_HEADER = "miruvor-prefix"


class Selection:
    """Has the service and the metadata of each call."""

    def __init__(self, namespace: str | None, database: int | None, full_keys: bool = False) -> None:
        if namespace is not None and not _NAME.fullmatch(namespace):
            raise ValueError(f"{namespace!r} is not the name of a namespace: see miructl namespace ls")
        if database is not None and (type(database) is not int or not 0 <= database < _DATABASES):
            raise ValueError(f"there is no database {database!r}: give a number from 0 to {_DATABASES - 1}")
        self.is_set = namespace is not None or database is not None
        # A server that would ignore the metadata, and use the root, refuses this service.
        self.service = "/miruvor.kv.v1.PlainKV/" if self.is_set else "/miruvor.kv.v1.KV/"
        self.metadata: dict[str, str] = {}
        if full_keys and self.is_set:
            raise ValueError("give full_keys, or a namespace and database, not both")
        if full_keys:
            self.metadata["miruvor-keys"] = "full"
        if self.is_set:
            self.metadata["miruvor-database"] = str(database or 0)
        if namespace is not None:
            self.metadata["miruvor-namespace"] = namespace

    def confirm(self, headers: Iterable[tuple[str, str]]) -> None:
        """Keeps the first prefix that a router confirms. Routers refuse later calls if it has changed."""
        for name, value in headers:
            if name == _PREFIX_HEADER:
                self.metadata.setdefault(name, value)
