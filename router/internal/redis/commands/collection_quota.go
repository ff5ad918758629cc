package commands

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
)

// This file lets the consumers of an application's queues keep draining them after a quota on keys or storage has
// been reached (C24).

// checksConsumer reports whether an op delivers stream entries to a user who has reached a quota. Such an op runs in
// a job, where permitConsumer checks it first.
func checksConsumer(caller *guard.Caller, op *collection.Op) bool {
	return op.Code.Delivers() && caller != nil && caller.AtQuota()
}

// composeOp plans a single op as a composed command, so that it runs in a job.
func (p *Planner) composeOp(key []byte, op collection.Op) Reply {
	keys := [][]byte{key}
	return p.compose(keys, keys, func(k *composer) (collection.Value, error) { return k.run(key, op) })
}

// permitConsumer checks an op that delivers stream entries while the user has reached a quota. If the op would add a
// consumer to a group that already has maxConsumersAtQuota consumers, the op is checked like XGROUP CREATECONSUMER.
func (k *composer) permitConsumer(key []byte, delivery *collection.Op) error {
	names := delivery.Args[:2]
	consumers, err := k.run(key, collection.Op{Code: collection.XInfoConsumers, Args: names[:1]})
	isIt := func(consumer collection.Value) bool { return bytes.Equal(consumer.Items[1].Bytes, names[1]) }
	if err != nil || len(consumers.Items) < maxConsumersAtQuota || slices.ContainsFunc(consumers.Items, isIt) {
		return err
	}
	// opRequest cannot fail here, because it has accepted the same key and names for the delivering op.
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
	// This read bypasses the permission check, because the user needs no right to read the destination.
	head, err := k.job.Tx().Do(noWrite(k.db.Key(destination)))
	if head.GetGet().GetFound() {
		k.move = guard.MoveToExistingKey
	}
	return err
}
