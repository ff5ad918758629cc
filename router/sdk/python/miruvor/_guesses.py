"""Says what to write in place of the Go client's names."""

from typing import NoReturn

_COUNTERPARTS = {
    "Compare": "a dict, as in txn(compare={key: Absent()})",
    "CompareRange": "a dict, as in txn(compare={Range(prefix): Unchanged(records)})",
    "DeleteOp": "Delete",
    "ExpireOp": "Expire",
    "GetOp": "Get",
    "IfAbsent": "Absent",
    "IfPresent": "Present",
    "IfValue": "Value",
    "IfVersion": "Version",
    "IncrementOp": "Increment",
    "Open": "Client or AsyncClient",
    "PutOp": "Put",
    "TTL": "the argument ttl",
    "Tx": "Transaction or AsyncTransaction",
    "Txn": "txn(compare=..., success=..., failure=...)",
}


def refuse(name: str) -> NoReturn:
    advice = f": use {_COUNTERPARTS[name]}" if name in _COUNTERPARTS else ""
    raise AttributeError(f"module 'miruvor' has no attribute {name!r}{advice}")
