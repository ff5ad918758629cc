// Calls of the router's API, and the session's token.

/** A refusal of the router. Status 0 means that no response arrived. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }

  /** Whether the same call can succeed later, without the user doing anything. */
  get transient(): boolean {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

export function errorOf(thrown: unknown): ApiError {
  return thrown instanceof ApiError ? thrown : new ApiError(0, "the router does not respond");
}

const tokenKey = "miruvor-session";

/** Dispatches "change" when the user logs in or the session ends. */
export const sessionEvents = new EventTarget();

function setToken(token: string | null) {
  if (token === null) localStorage.removeItem(tokenKey);
  else localStorage.setItem(tokenKey, token);
  sessionEvents.dispatchEvent(new Event("change"));
}

addEventListener("storage", (event) => {
  if (event.key === tokenKey) sessionEvents.dispatchEvent(new Event("change")); // in another tab
});

export function hasSession(): boolean {
  return localStorage.getItem(tokenKey) !== null;
}

export async function login(user: string, secret: string) {
  const { token } = await post<{ token: string }>("session", { user, secret });
  setToken(token);
}

export async function logout() {
  await send("session", { method: "DELETE", signal: AbortSignal.timeout(timeoutMs) }).catch(() => {});
  setToken(null); // an unreachable router ends the session when it has been idle
  location.reload(); // or the pages would keep their last data while the router does not respond
}

/** Longer than the router waits for a store by default, so that its error arrives. */
const timeoutMs = 15_000;

export async function get<T>(path: string, waitMs = timeoutMs): Promise<T> {
  const response = await send(path, { signal: AbortSignal.timeout(waitMs) });
  return response.json();
}

export async function post<T>(path: string, body: object): Promise<T> {
  const init = { method: "POST", body: JSON.stringify(body), signal: AbortSignal.timeout(timeoutMs) };
  const response = await send(path, init, { "Content-Type": "application/json" });
  return response.json();
}

/** Returns a successful response, or throws. */
export async function send(path: string, init: RequestInit, extra: Record<string, string> = {}): Promise<Response> {
  const token = localStorage.getItem(tokenKey);
  const headers = new Headers({ "X-Miruvor-Console": "1", ...extra });
  if (token !== null) headers.set("Authorization", `Session ${token}`);
  const response = await fetch(`api/${path}`, { ...init, headers });
  if (response.ok) return response;
  if (response.status === 401 && token !== null && token === localStorage.getItem(tokenKey)) setToken(null);
  const body: { error?: { message: string } } = await response.json().catch(() => ({}));
  throw new ApiError(response.status, body.error?.message ?? `the response has status ${response.status}`);
}
