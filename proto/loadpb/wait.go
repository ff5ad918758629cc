package loadpb

import (
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Text says what a request has waited for, such as "the lock on count/orders". The argument is w.Key as the reader
// should see it. The console words the same in its load.tsx.
func (w *Wait) Text(key string) string {
	switch w.GetCause() {
	case kvpb.Wait_CAUSE_LOCK:
		if w.Key == nil {
			return "a lock"
		}
		return "the lock on " + key
	case kvpb.Wait_CAUSE_FREEZE:
		return "a freeze by " + w.tenant("a script")
	case kvpb.Wait_CAUSE_OTHER_WORK:
		return "the work of " + w.tenant("another tenant")
	case kvpb.Wait_CAUSE_OWN_WORK:
		return "its own earlier work"
	case kvpb.Wait_CAUSE_CLAIM:
		return "scripts on its keys"
	case kvpb.Wait_CAUSE_CONFLICT:
		return "attempts that conflicted"
	case kvpb.Wait_CAUSE_FREEZE_SHARE:
		return "its share of freezes"
	case kvpb.Wait_CAUSE_QUOTA:
		return "a storage quota"
	case kvpb.Wait_CAUSE_LEADER:
		return fmt.Sprint("a leader of shard ", w.Shard)
	case kvpb.Wait_CAUSE_STORE:
		return fmt.Sprint("store ", w.Store)
	default:
		return "an unknown cause"
	}
}

func (w *Wait) tenant(unnamed string) string {
	switch {
	case w.User != "" && w.Namespace != "":
		return "user " + w.User + " in namespace " + w.Namespace
	case w.User != "":
		return "user " + w.User
	case w.Namespace != "":
		return "namespace " + w.Namespace
	}
	return unnamed
}
