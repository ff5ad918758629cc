import { Notice, Sentence } from "./parts";
import { usePoll } from "./poll";

interface Remark {
  scheduler: string;
  text: string;
  candidates?: { store: number; filter?: string; why?: string }[];
}

/** What each scheduler says about a shard or a store, as in `miructl scheduler why`. */
export function Why({ path }: { path: string }) {
  const { data, error } = usePoll<{ remarks: Remark[] }>(path, 10_000);
  return (
    <div class="why">
      <h3>Why it is placed this way</h3>
      {error && <Notice tone="warn" text={error.message} />}
      <dl>
        {data?.remarks.map((remark, i) => (
          <div key={remark.scheduler + remark.text}>
            <dt class={remark.scheduler === data.remarks[i - 1]?.scheduler ? "unseen" : undefined}>
              {remark.scheduler}
            </dt>
            <dd>
              <Sentence text={remark.text} />
              {remark.candidates && (
                <details>
                  <summary>
                    {remark.candidates.filter((c) => !c.filter).length} of {remark.candidates.length} stores qualify
                  </summary>
                  <ul>
                    {remark.candidates.map(({ store, filter, why }) => (
                      <li key={store}>
                        Store {store}: {filter ? why : "qualifies"}
                      </li>
                    ))}
                  </ul>
                </details>
              )}
            </dd>
          </div>
        ))}
      </dl>
    </div>
  );
}
