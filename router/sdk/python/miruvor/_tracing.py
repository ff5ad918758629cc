"""Spans of OpenTelemetry, if the application has installed it and set a provider."""

from typing import Any

from ._errors import Error

try:
    from opentelemetry import trace

    _tracer: Any = trace.get_tracer("miruvor")
except ImportError:
    _tracer = None


class Span:
    """The span of one call with all its attempts, as a context manager."""

    __slots__ = ("traceparent", "_span")

    def __init__(self, operation: str) -> None:
        self.traceparent = ""  # empty unless the span is sampled
        self._span: Any = None
        if _tracer is None:
            return
        attributes = {"db.system.name": "miruvor", "db.operation.name": operation}
        span = _tracer.start_span(operation, kind=trace.SpanKind.CLIENT, attributes=attributes)
        if not span.is_recording():
            return
        self._span = span
        context = span.get_span_context()
        if context.trace_flags.sampled:
            self.traceparent = f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"

    def __enter__(self) -> "Span":
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._span is None:
            return
        if isinstance(error, Error):
            # The message may quote a key.
            self._span.set_attribute("error.type", error.reason)
            self._span.set_status(trace.Status(trace.StatusCode.ERROR, error.reason))
        self._span.end()
