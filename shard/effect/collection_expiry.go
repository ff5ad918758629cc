package effect

import (
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
)

// ErrExpiredFields is the error of a command that reads a hash with expired fields while
// Evaluator.StopsAtExpiredFields is set.
var ErrExpiredFields = errors.New("a hash has expired fields")

// maxReapWork bounds the work of a batch of Reap commands. Once the limit is reached, the remaining Reaps are
// skipped. Changing the limit needs a new feature level.
const maxReapWork = 16 << 20

// reapFields removes some expired fields, as an op that gives the hash a new version (C29). The outcome is
// EntryBudgetExceeded if more remain.
func (e *Evaluator) reapFields(key []byte, stored *keys.Record) (Outcome, error) {
	c := command.Command{Kind: command.Collection, Key: key, Value: collection.AppendOp(nil, &collection.Op{Code: collection.HReap})}
	var out Outcome
	if err := e.writeOp(&c, stored, stored, &out); err != nil {
		return Outcome{}, err
	}
	if !out.Applied || collection.Reply(out.Reply).Decode().Int != 0 {
		return Outcome{Refusal: EntryBudgetExceeded}, nil
	}
	return Outcome{Applied: true, Existed: true}, nil
}

// ReapedKey reports whether a Reap has removed a whole expired key, as opposed to expired fields of a live hash.
func (o *Outcome) ReapedKey() bool { return o.Applied && !o.Existed }

// LeftFields reports whether a batch of Reap commands has reached a limit on its work, so that expired fields remain
// for a later batch.
func (o *Outcome) LeftFields() bool {
	for i := range o.Writes {
		if o.Writes[i].Refusal == EntryBudgetExceeded {
			return true
		}
	}
	return false
}

// lacksOp reports whether an op does not exist at the shard's feature level. A leader of an older release may still
// have proposed such an op. When that leader applies the entry, it refuses the op as unknown, so all other replicas
// must refuse the op too.
func (e *Evaluator) lacksOp(c *command.Command, op *collection.Op) bool {
	return e.Store.Level() < level.FieldExpiry && op.Code != collection.Load && collection.ExpiresFields(c.Value)
}
