package commands

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
)

// This file relaxes the quotas on keys and storage for commands that consume work queues, such as LMOVE and
// XREADGROUP. An application that has reached such a quota can thus still drain its queues (C24).

// checksConsumer reports whether an op needs an extra quota check, because it might create a stream consumer. Ops
// such as XREADGROUP create one as a side effect. The check, permitConsumer, is needed only once the user has reached
// a quota.
func checksConsumer(caller *guard.Caller, op *collection.Op) bool {
	return op.Code.Delivers() && caller != nil && caller.AtQuota()
}

// composeOp plans a single op as a job, instead of sending it straight to its shard. This is for ops whose quota
// check must first read the key (see permitConsumer).
func (p *Planner) composeOp(key []byte, op collection.Op) Reply {
	keys := [][]byte{key}
	return p.compose(keys, keys, func(k *composer) (collection.Value, error) { return k.run(key, op) })
}

// permitConsumer keeps a user who has reached a quota from creating unlimited stream consumers through ops such as
// XREADGROUP. The op is allowed if its consumer exists, or if the group has fewer than maxConsumersAtQuota consumers.
// Otherwise it must pass the same quota check as XGROUP CREATECONSUMER.
func (k *composer) permitConsumer(key []byte, delivery *collection.Op) error {
	names := delivery.Args[:2]
	consumers, err := k.run(key, collection.Op{Code: collection.XInfoConsumers, Args: names[:1]})
	isIt := func(consumer collection.Value) bool { return bytes.Equal(consumer.Items[1].Bytes, names[1]) }
	if err != nil || len(consumers.Items) < maxConsumersAtQuota || slices.ContainsFunc(consumers.Items, isIt) {
		return err
	}
	// The op would create a consumer. Allow that only if the user's quotas would allow an explicit XGROUP
	// CREATECONSUMER. The request below is built only for this check, and is never sent. Building it cannot fail,
	// because its key, group and consumer have already been validated.
	create, _ := opRequest(k.db, key, &collection.Op{Code: collection.XCreateConsumer, Args: names})
	if errText := k.job.Permit(k.name, create); errText != "" {
		return commandError(fmt.Sprintf("%s; until then, a group of %d consumers gets no new one", errText, maxConsumersAtQuota))
	}
	return nil
}

// moveTo declares that the command only moves data from another key to the destination. The quota checks treat
// such a write more leniently than one that adds data.
func (k *composer) moveTo(destination []byte) error {
	k.move = guard.MoveToNewKey
	if k.db.Invalid(destination) || !k.job.Caller().AtQuota() {
		return nil
	}
	// Check whether the destination exists. Read it directly from the transaction, without a permission check,
	// because a move must work even if the user may not read the destination.
	head, err := k.job.Tx().Do(noWrite(k.db.Key(destination)))
	if head.GetGet().GetFound() {
		k.move = guard.MoveToExistingKey
	}
	return err
}
