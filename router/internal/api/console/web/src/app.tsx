import { useEffect, useState } from "preact/hooks";
import { hasSession, logout } from "./api";
import { EventsPage } from "./events";
import { capital, clock } from "./format";
import { useRoute } from "./hooks";
import { Icon } from "./icons";
import { KeysPage } from "./keys";
import { LoadPage } from "./load";
import { Login, Welcome } from "./login";
import { MapPage } from "./map";
import { OverviewPage } from "./overview";
import { Empty, Notice } from "./parts";
import { type Polled, usePoll } from "./poll";
import { headline } from "./status";
import type { Session, Snapshot } from "./types";

export function App() {
  const { data: session, error } = usePoll<Session>("session", 10_000);
  const toggleTheme = useTheme();
  const [name] = useRoute();
  const wantsLogin = name === "login" && session?.has_users && !hasSession();
  if (wantsLogin || session?.needs_login || error?.status === 401) return <Login />;
  if (session) return <Console key={session.user} session={session} toggleTheme={toggleTheme} />;
  if (!error) return null;
  return (
    <Welcome title={error.transient ? "Waiting for the cluster" : "The console is closed to this browser"}>
      <Notice tone={error.transient ? "warn" : "bad"} text={error.message} />
      {error.transient && <p class="muted">This page tries again every second.</p>}
    </Welcome>
  );
}

/** The page follows the system's theme until the user switches. */
function useTheme(): () => void {
  const [theme, setTheme] = useState(localStorage.getItem("miruvor-theme") ?? "");
  useEffect(() => {
    document.documentElement.style.colorScheme = theme;
  }, [theme]);
  return () => {
    const dark = theme ? theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    const next = dark ? "light" : "dark";
    localStorage.setItem("miruvor-theme", next);
    setTheme(next);
  };
}

const allPages = ["overview", "map", "events", "load", "keys"] as const;
type Page = (typeof allPages)[number];

function Console({ session, toggleTheme }: { session: Session; toggleTheme(): void }) {
  const [name, ...route] = useRoute();
  const pages: readonly Page[] = session.may_view ? allPages : ["keys", "load"];
  const page = pages.find((p) => p === name) ?? (session.may_view ? "overview" : "keys");
  const polled = usePoll<Snapshot>(session.may_view ? "cluster" : null, 1000);
  const status = polled.error ? { tone: "bad", title: "No connection" } : polled.data && headline(polled.data);

  const alarm = status && status.tone !== "good" ? `${status.title} · ` : "";
  useEffect(() => {
    document.title = `${alarm}${capital(page)} · Miruvor`;
  }, [alarm, page]);

  return (
    <>
      <header class="top">
        <span class="brand">
          <img src="icon.svg" alt="" />
          Miruvor
        </span>
        <nav aria-label="Pages">
          {pages.map((p) => (
            <a key={p} href={`#/${p}`} aria-current={p === page ? "page" : undefined}>
              <Icon name={p} />
              {capital(p)}
            </a>
          ))}
        </nav>
        <span class="health" role="status">
          {status && (
            <a class={`badge ${status.tone}`} href="#/overview">
              {status.title}
            </a>
          )}
        </span>
        {session.user && <span class="user">{session.user}</span>}
        <button type="button" class="plain" aria-label="Switch between dark and light" onClick={toggleTheme}>
          <Icon name="theme" />
        </button>
        {session.has_users && !hasSession() && (
          <a class="button small" href="#/login">
            Log in
          </a>
        )}
        {hasSession() && (
          <button type="button" class="plain" aria-label="Log out" onClick={logout}>
            <Icon name="logout" />
          </button>
        )}
      </header>
      <main>
        <h1 class="unseen">{capital(page)}</h1>
        <Staleness polled={polled} page={page} />
        <Content page={page} route={route} session={session} polled={polled} />
      </main>
    </>
  );
}

function Staleness({ polled: { data, error }, page }: { polled: Polled<Snapshot>; page: Page }) {
  const since = data?.state ? ` The page shows the cluster as it was at ${clock(data.state.seen_ms)}.` : "";
  if (error?.transient) return <Notice tone="bad" text={`${error.message}. Trying again every second.${since}`} />;
  if (error) return <Notice tone="bad" text={error.message} />;
  if (data?.no_driver && page === "map") return <Notice tone="warn" text={`No placement driver responds.${since}`} />;
  return null;
}

interface ContentProps {
  page: Page;
  route: string[];
  session: Session;
  polled: Polled<Snapshot>;
}

function Content({ page, route, session, polled: { data, error } }: ContentProps) {
  if (page === "keys") return <KeysPage route={route} session={session} />;
  if (page === "events") return <EventsPage />;
  if (page === "load") return <LoadPage session={session} />;
  if (!data) return error ? null : <Empty>Asking the placement driver…</Empty>;
  if (page === "overview") return <OverviewPage snapshot={data} connected={!error} />;
  return data.state ? <MapPage state={data.state} route={route} session={session} /> : null;
}
