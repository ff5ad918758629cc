// The page with the health entries and operations of the last days.
import { useState } from "preact/hooks";
import { clock, dateAndClock, duration } from "./format";
import { Icon } from "./icons";
import { Badge, Card, Choice, Empty, Notice, Sentence, ShardLink, StoreLink, type Tone } from "./parts";
import { usePoll } from "./poll";
import type { ClusterEvent, Events } from "./types";

const filters = ["all", "issues", "operations", "changes"] as const;
type Filter = (typeof filters)[number];

export function EventsPage() {
  const { data, error } = usePoll<Events>("events", 2000);
  const [filter, setFilter] = useState<Filter>("all");
  const shown = data?.events.filter(({ type }) => filter === "all" || filter === `${type}s`) ?? [];
  return (
    <>
      {error && <Notice tone="warn" text={error.message} />}
      <Card
        title="Events"
        aside={<Choice<Filter> label="Type" options={filters} value={filter} onChange={setFilter} />}
      >
        {data && shown.length === 0 && <Empty>Nothing of this type has happened in the last days.</Empty>}
        <ul class="operations">
          {shown.map((event) => (
            <EventRow key={event.id} event={event} />
          ))}
        </ul>
      </Card>
    </>
  );
}

function toneOf(event: ClusterEvent): Tone {
  if (event.outage) return "bad";
  if (event.action_required || event.failed) return "warn";
  return event.type === "operation" && event.ended ? "good" : "info";
}

function EventRow({ event }: { event: ClusterEvent }) {
  const tone = toneOf(event);
  return (
    <li class={tone}>
      <Icon name={tone} />
      <div>
        <p>
          <Sentence text={event.what} /> {event.outage && <Badge tone="bad">outage</Badge>}{" "}
          {!event.ended && <Badge tone={tone}>ongoing</Badge>}
          {event.ended && event.type === "issue" && <Badge tone="good">resolved</Badge>}
        </p>
        <p class="muted">
          <Period event={event} />. {event.remark && <Sentence text={event.remark} />} <MapLink event={event} />
        </p>
      </div>
    </li>
  );
}

function Period({ event: { type, began, ended, end_estimated } }: { event: ClusterEvent }) {
  const time = (at: string, format = dateAndClock) => <time dateTime={at}>{format(Date.parse(at))}</time>;
  if (!ended) return <>Since {time(began)}</>;
  if (ended === began) return time(began);
  const sameDay = new Date(began).toDateString() === new Date(ended).toDateString();
  const end = time(ended, sameDay ? clock : dateAndClock);
  if (type === "election" || type === "change")
    return (
      <>
        First {time(began)}, last {end}
      </>
    );
  return (
    <>
      From {time(began)} to {end_estimated && "about "}
      {end} ({duration(Date.parse(ended) - Date.parse(began))})
    </>
  );
}

function MapLink({ event: { store, shard } }: { event: ClusterEvent }) {
  if (store) return <StoreLink id={store}>Show the store</StoreLink>;
  return shard ? <ShardLink id={shard}>Show the shard</ShardLink> : null;
}
