from typing import Generic, TypeVar

V = TypeVar("V")

class _EnumTypeWrapper(Generic[V]):
    def Value(self, name: str) -> V: ...
    def items(self) -> list[tuple[str, V]]: ...
