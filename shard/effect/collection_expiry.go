package effect

import (
	"errors"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// ErrExpiredFields is the error of a command that reads a hash with expired fields while
// Evaluator.StopsAtExpiredFields is set.
var ErrExpiredFields = errors.New("a hash has expired fields")

// maxReapWork bounds the bytes processed by one batch of Reap commands. Once the limit is reached, the remaining
// commands are skipped. Changing the limit needs a new feature level.
const maxReapWork = 16 << 20

// reapWith runs one step of HReap (C29) or ZPrune (C31). If expired fields remain, the outcome has the refusal
// EntryBudgetExceeded.
func (e *Evaluator) reapWith(code collection.Code, key []byte, stored *keys.Record) (Outcome, error) {
	c := command.Command{Kind: command.Collection, Key: key, Value: collection.AppendOp(nil, &collection.Op{Code: code})}
	var out Outcome
	if err := e.writeOp(&c, stored, stored, &out); err != nil {
		return Outcome{}, err
	}
	if !out.Applied || collection.Reply(out.Reply).Decode().Int != 0 {
		return Outcome{Refusal: EntryBudgetExceeded}, nil
	}
	return Outcome{Applied: true, Existed: true}, nil
}

// ReapedKey reports whether a Reap command has removed a whole expired key. It is false if the command has removed
// only expired fields of a hash.
func (o *Outcome) ReapedKey() bool { return o.Applied && !o.Existed }

// LeftFields reports whether expired hash fields remain after a batch of Reap commands. Fields remain if the batch has
// reached a limit on its work.
func (o *Outcome) LeftFields() bool {
	for i := range o.Writes {
		if o.Writes[i].Refusal == EntryBudgetExceeded {
			return true
		}
	}
	return false
}

// lacksOp reports whether an op is too new for the shard's feature level. Such an op can still reach the log, through
// a leader that runs an older release. That leader refuses the op as unknown when it applies the entry. Newer
// replicas must refuse it too, or they would diverge.
func (e *Evaluator) lacksOp(c *command.Command, op *collection.Op) bool {
	if e.Store.Level() < past.Bitmaps && op.Code != collection.Load && op.NeedsBitmaps() {
		return true
	}
	if e.Store.Level() < past.Large && collection.NeedsLargeSets(c.Value) {
		return true
	}
	return e.Store.Level() < past.FieldExpiry && op.Code != collection.Load && collection.ExpiresFields(c.Value)
}
