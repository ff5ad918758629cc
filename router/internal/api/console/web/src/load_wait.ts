import type { Wait } from "./load_types";

/** Words a wait as proto/loadpb/wait.go does. The key of a lock must follow the text. */
export function describeWait({ cause, key, namespace, user, shard, store }: Wait): string {
  const tenant = [user && `user ${user}`, namespace && `namespace ${namespace}`].filter(Boolean).join(" in ");
  const texts: Record<string, string> = {
    CAUSE_LOCK: key ? "the lock on " : "a lock",
    CAUSE_FREEZE: `a freeze by ${tenant || "a script"}`,
    CAUSE_OTHER_WORK: `the work of ${tenant || "another tenant"}`,
    CAUSE_OWN_WORK: "its own earlier work",
    CAUSE_CLAIM: "scripts on its keys",
    CAUSE_CONFLICT: "attempts that conflicted",
    CAUSE_FREEZE_SHARE: "its share of freezes",
    CAUSE_QUOTA: "a storage quota",
    CAUSE_LEADER: `a leader of shard ${shard}`,
    CAUSE_STORE: `store ${store}`,
  };
  return texts[cause] ?? "an unknown cause";
}
