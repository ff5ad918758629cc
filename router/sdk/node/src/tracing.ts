import {
  type Span as ApiSpan,
  context,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  TraceFlags,
  trace,
} from "@opentelemetry/api";
import { MiruvorError } from "./errors.js";

const tracer = trace.getTracer("miruvor");

/** Runs background work outside the caller's trace, which it would prolong. */
export function detached<T>(work: () => T): T {
  return context.with(ROOT_CONTEXT, work);
}

/** The span of one call with all its attempts. It does nothing unless the application has set a provider. */
export class Span {
  /** Empty unless the span is sampled. */
  readonly traceparent: string = "";
  readonly #span: ApiSpan;

  constructor(operation: string) {
    const attributes = { "db.system.name": "miruvor", "db.operation.name": operation };
    this.#span = tracer.startSpan(operation, { kind: SpanKind.CLIENT, attributes });
    const { traceId, spanId, traceFlags } = this.#span.spanContext();
    if (this.#span.isRecording() && traceFlags & TraceFlags.SAMPLED) this.traceparent = `00-${traceId}-${spanId}-01`;
  }

  /** Records the reason of an error, but not its message, which may quote a key. */
  fail(error: unknown): void {
    if (!(error instanceof MiruvorError)) return;
    this.#span.setAttribute("error.type", error.reason);
    this.#span.setStatus({ code: SpanStatusCode.ERROR, message: error.reason });
  }

  end(): void {
    this.#span.end();
  }
}
