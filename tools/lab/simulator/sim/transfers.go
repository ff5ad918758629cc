package sim

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/write"
)

// A transfer is a transaction that moves money between two keys (accounts) with the same hash tag. If the first
// account is unchanged since the client last saw it, the transfer credits that account and debits the second.
// Otherwise it writes a third key, to record that it was declined. In either case it reads both accounts.
//
// The main checker looks only at the first account, and treats a transfer as a conditional put. A transfer that is
// rolled back on purpose counts as a get. This file checks the second account and the third key.
type transfer struct {
	unchanged *kvpb.Condition
	// A transfer writes two accounts. It sets the first to this balance, and the second to the negative of it.
	balance int64
}

// These are the suffixes of the keys that a money transfer uses. Each begins with the brace that closes the keys'
// common hash tag.
const (
	firstAccount  = "}first"
	secondAccount = "}second"
	declinedNote  = "}declined"
	neverWritten  = "}never"
)

func startTransfers(w *World) { w.checker.transfers = true }

func (c *client) useAccounts(o *operation) {
	w := c.world
	o.kind, o.key = put, fmt.Sprint("{", o.shard, firstAccount)
	seen, ok := c.known[o.key]
	if !ok {
		seen.absent = true
	}
	c.condition(o, seen)
	o.transfer = &transfer{unchanged: o.guard, balance: balance(seen.value) + 1 + w.rng.Int64N(100)}
	if w.odds(0.2) {
		o.kind, o.guard = get, nil
	}
}

func accountValue(number int, balance int64) string { return fmt.Sprintf("v%d %d", number, balance) }

func balance(value string) int64 {
	_, n, _ := strings.Cut(value, " ")
	return integer(n)
}

// counterpart takes the value of a transfer's first account, and returns the value that the second account must have.
// The two balances add up to zero.
func counterpart(first string) string {
	if first == "" {
		return ""
	}
	return accountValue(putNumber(first), -balance(first))
}

// inTag returns the key that has the given key's hash tag and the given suffix.
func inTag(key, name string) string {
	tag, _, _ := strings.Cut(key, "}")
	return tag + name
}

func (o *operation) txn() *kvpb.TxnRequest {
	set := func(name, value string) *kvpb.TxnOp {
		w := write.Write{Op: command.Put, Key: []byte(inTag(o.key, name)), Value: []byte(value)}
		return write.ToTxn(w.Request())
	}
	read := func(name string) *kvpb.TxnOp {
		return &kvpb.TxnOp{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: []byte(inTag(o.key, name))}}}
	}
	end := []*kvpb.TxnOp{read(firstAccount), read(secondAccount)}
	if o.kind == get {
		expiring, failing := set(neverWritten, ""), set(neverWritten, "")
		expiring.GetWrite().GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 50}}
		failing.GetWrite().GetPut().Condition = &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
		end = append(end, expiring, failing)
	}
	return &kvpb.TxnRequest{
		Compare: []*kvpb.Compare{{Key: []byte(o.key), Condition: o.transfer.unchanged}},
		ThenOps: append([]*kvpb.TxnOp{set(firstAccount, o.value()), set(secondAccount, counterpart(o.value()))}, end...),
		ElseOps: append([]*kvpb.TxnOp{set(declinedNote, o.value())}, end...),
	}
}

func accountsRead(r *kvpb.TxnResponse) (first, second *kvpb.GetResponse) {
	at := 1
	if r.Succeeded {
		at = 2
	}
	return r.Answers[at].GetGet(), r.Answers[at+1].GetGet()
}

func observedTransfer(r *kvpb.TxnResponse) observation {
	first, _ := accountsRead(r)
	return observation{absent: !first.Found, version: first.Version, value: string(first.Value), effect: r.Succeeded && r.Applied}
}

// checkTransfer checks the two account balances in the response to a money transfer. They must be from the same
// moment, and must include the transfer's own writes.
func (x *Checker) checkTransfer(o *operation, r *kvpb.TxnResponse) {
	switch first, second := accountsRead(r); {
	case r.Applied != (o.kind == put):
		x.world.fail("%v: applied is %v", o, r.Applied)
	case r.Succeeded && r.Applied && string(first.Value) != o.value():
		x.world.fail("%v wrote %q and then read %q", o, o.value(), first.Value)
	case string(second.Value) != counterpart(string(first.Value)):
		x.world.fail("%v read the accounts as %q and %q", o, first.Value, second.Value)
	}
}

// attributeInTag checks the write e if it goes to a secondary key of a money transfer, such as the second account. It
// then returns true. For any other key, including a transfer's first account, it returns false and leaves the check
// to the caller.
func (x *Checker) attributeInTag(h *history, e *effect) bool {
	if !strings.HasPrefix(e.key, "{") || strings.HasSuffix(e.key, firstAccount) {
		return false
	}
	switch first := h.value(h.key(inTag(e.key, firstAccount))); {
	case strings.HasSuffix(e.key, neverWritten):
		x.world.fail("a transfer that was rolled back wrote %q", e.key)
	case strings.HasSuffix(e.key, secondAccount) && e.value != counterpart(first):
		x.world.fail("%q becomes %q while the first account is %q", e.key, e.value, first)
	case strings.HasSuffix(e.key, declinedNote) && e.value == first:
		x.world.fail("both branches of operation %d took effect", putNumber(e.value))
	}
	return true
}

// checkTransferBatch checks that an engine batch leaves no partial money transfer behind:
//   - If the batch writes a transfer's first account, it must also write the second.
//   - The stored count of expiring keys must match the expiry index. An incomplete rollback of a transfer would break
//     that.
func (x *Checker) checkTransferBatch(n *node, t *touched) {
	for i, e := range t.effects {
		if strings.HasSuffix(e.key, firstAccount) && (i+1 == len(t.effects) || t.effects[i+1].key != inTag(e.key, secondAccount)) {
			x.world.fail("store %v commits half of operation %d", n.id, putNumber(e.value))
		}
	}
	if stored, indexed, err := n.countExpiries(t.space); err != nil || stored != indexed {
		x.world.fail("store %v counts %d expiries, and its index has %d (%v)", n.id, stored, indexed, err)
	}
}

// countExpiries returns a space's stored count of expiring keys, and the number of entries in its expiry index.
// shard/fsm/expiry.go describes the format of both.
func (n *node) countExpiries(s engine.Space) (stored, indexed uint64, err error) {
	view, err := n.engine.View(s)
	if err != nil {
		return 0, 0, err
	}
	defer view.Release()
	count, ok, err := view.Get([]byte("mx"))
	if err != nil {
		return 0, 0, err
	}
	if ok {
		stored = binary.LittleEndian.Uint64(count)
	}
	it, err := view.Iterate([]byte("x"), []byte("y"))
	if err != nil {
		return 0, 0, err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		indexed++
	}
	return stored, indexed, it.Err()
}
