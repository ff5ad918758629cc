import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { login } from "./api";
import { useTask } from "./hooks";
import { Notice } from "./parts";

/** The frame of what is shown before the console opens. */
export function Welcome({ title, children }: { title: string; children: ComponentChildren }) {
  useEffect(() => {
    document.title = `${title} · Miruvor`;
  }, [title]);
  return (
    <main class="welcome">
      <div class="card">
        <img src="icon.svg" alt="Miruvor" />
        <h1>{title}</h1>
        {children}
      </div>
    </main>
  );
}

export function Login() {
  const [user, setUser] = useState("");
  const [secret, setSecret] = useState("");
  const task = useTask();
  const submit = (event: Event) => {
    event.preventDefault();
    task.run(() => login(user.trim(), secret));
  };
  return (
    <Welcome title="Log in to Miruvor">
      <form method="post" onSubmit={submit}>
        <label>
          User
          <input
            autocomplete="username"
            autocapitalize="none"
            placeholder="not needed with a token"
            value={user}
            onInput={(e) => setUser(e.currentTarget.value)}
          />
        </label>
        <label>
          Password or token
          <input
            type="password"
            autocomplete="current-password"
            required
            value={secret}
            onInput={(e) => setSecret(e.currentTarget.value)}
          />
        </label>
        {task.error && <Notice tone="bad" text={task.error} />}
        {!isSecureContext && (
          <Notice tone="warn" text="This connection is not encrypted: others can read the password" />
        )}
        <button type="submit" class="primary" disabled={task.busy}>
          Log in
        </button>
      </form>
    </Welcome>
  );
}
