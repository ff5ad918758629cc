import { useEffect, useState } from "preact/hooks";
import { errorOf, post } from "./api";
import { capital } from "./format";
import { useTask } from "./hooks";
import { Dialog, Notice, Sentence } from "./parts";

interface Request {
  shard?: number;
  store?: number;
  from?: number;
  to?: number;
}

export interface Action {
  /** The route below actions/. */
  name: string;
  button: string;
  title: string;
  request: Request;
  /** The stores that the user may choose from. */
  from?: number[];
  to?: number[];
}

interface Plan {
  request: Request;
  statement: string[];
  steps: string[];
  warning?: string;
}

/** Shows the plan of an action. Confirming sends the plan's own request, so that the targets are those shown. */
export function ActionDialog({ action, onClose }: { action: Action; onClose(): void }) {
  const [request, setRequest] = useState(action.request);
  const [planned, setPlanned] = useState<{ of?: Request; plan?: Plan; refusal?: string }>({});
  const task = useTask();
  const path = `actions/${action.name}`;

  useEffect(() => {
    let wanted = true;
    post<Plan>(path, request).then(
      (plan) => wanted && setPlanned({ of: request, plan }),
      (thrown) => wanted && setPlanned({ of: request, refusal: errorOf(thrown).message }),
    );
    return () => {
      wanted = false;
    };
  }, [path, request]);

  const { plan, refusal } = planned.of === request ? planned : {};
  const confirm = () =>
    task.run(async () => {
      await post(path, { ...plan?.request, confirm: true });
      onClose();
    });

  return (
    <Dialog title={action.title} onClose={onClose}>
      <div class="fields">
        {action.from && (
          <StoreChoice
            label="From"
            stores={action.from}
            value={request.from}
            onChange={(from) => setRequest({ ...request, from })}
          />
        )}
        {action.to && (
          <StoreChoice
            label="To"
            stores={[0, ...action.to]}
            value={request.to}
            onChange={(to) => setRequest({ ...request, to })}
          />
        )}
      </div>
      {!plan && !refusal && <p class="muted">Asking the placement driver for a plan…</p>}
      {refusal && (
        <Notice tone="bad" text={refusal}>
          <button type="button" class="small" onClick={() => setRequest({ ...request })}>
            Ask again
          </button>
        </Notice>
      )}
      {plan && (
        <section class="plan" aria-label="Plan">
          <h3>If you confirm</h3>
          {plan.statement.map((line) => (
            <p key={line}>
              <Sentence text={line} />
            </p>
          ))}
          <ol>
            {plan.steps.map((step) => (
              <li key={step}>{capital(step)}</li>
            ))}
          </ol>
        </section>
      )}
      {plan?.warning && <Notice tone="warn" text={plan.warning} />}
      {task.error && <Notice tone="bad" text={task.error} />}
      <div class="buttons">
        <button type="button" onClick={onClose}>
          Close
        </button>
        <button type="button" class="primary" disabled={!plan || task.busy} onClick={confirm}>
          Confirm
        </button>
      </div>
    </Dialog>
  );
}

interface StoreChoiceProps {
  label: string;
  /** 0 leaves the choice to the placement driver. */
  stores: number[];
  value?: number;
  onChange(store: number): void;
}

function StoreChoice({ label, stores, value = 0, onChange }: StoreChoiceProps) {
  return (
    <label>
      {label}
      <select value={value} onChange={(e) => onChange(Number(e.currentTarget.value))}>
        {stores.map((store) => (
          <option key={store} value={store}>
            {store === 0 ? "The best store" : `Store ${store}`}
          </option>
        ))}
      </select>
    </label>
  );
}
