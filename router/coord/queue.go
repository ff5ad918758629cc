package coord

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strconv"

	"github.com/miruvor/miruvor/router/client"
)

// queue puts the waiters of a lock in order, as in Lamport's bakery algorithm.
//
//  1. A waiter reads the queue, and takes a ticket above all that it has seen.
//  2. It claims a free slot, which is a key with a TTL, and writes the ticket there.
//  3. While the queue has a lower ticket, the waiter waits for the removal of the nearest lower ticket.
//  4. It claims the lock's key, as a waiter without a queue does, and releases its slot.
//
// The queue decides only which waiter tries next. Exclusion and fencing numbers come from the lock's key alone. They
// therefore hold even against processes that ignore the queue. They also hold if two waiters take their tickets at
// the same time, and both think that they are first.
//
// A scan is no snapshot, but it yields each key that exists throughout. A new waiter thus sees every waiter that
// already had a slot, and takes a higher ticket.
//
// The ticket is the slot's value and not its name, because a scan steps over every deleted key until a compaction.
// Slots reuse a few names, so the cost of a scan does not grow with the number of past waiters.
type queue struct {
	kv      *client.Client
	lock    string
	options Options
}

// waiter is one process in a lock's queue: the key that it occupies (its slot), and its ticket.
type waiter struct {
	slot []byte
	// ticket is a number and a random ID, which breaks ties. Tickets are ordered as strings.
	ticket string
}

const (
	// A ticket has 32 bytes in all, because the events of a watch may omit a longer value.
	ticketDigits, ticketIDBytes = 12, 20
	// A waiter picks its slot among slotsPerWaiter times as many slots as there are waiters, but among at least
	// minSlots. The chosen slot is therefore usually free.
	minSlots, slotsPerWaiter = 64, 4
)

// prefix returns the prefix of the slots' keys. Its {tag} puts all slots into the lock's shard, so a scan of them
// reads only that shard.
func (q queue) prefix() string { return q.lock + "/waiters/{" + q.lock + "}/" }

// acquire joins the queue, and takes the lock when it is this waiter's turn. If the argument wait is false, it does
// not join, and returns ErrHeld if the lock has a holder or a waiter.
func (q queue) acquire(ctx context.Context, owner []byte, wait bool) (*Claim, error) {
	var ticket string // kept when a slot is lost in an outage, so that the waiter keeps its place
	for {
		var claim *Claim
		waiters, err := q.read(ctx)
		if err == nil {
			claim, err = q.tryAlone(ctx, waiters, owner)
		}
		if !wait {
			return claim, err
		}
		if errors.Is(err, ErrHeld) {
			ticket = cmp.Or(ticket, ticketAfter(waiters))
			claim, err = q.waitInSlot(ctx, q.pickSlot(len(waiters)), ticket, owner)
		}
		switch {
		case errors.Is(err, ErrHeld): // another waiter has the slot
		case !errors.Is(err, ErrLost) && !mayPass(err):
			return claim, err
		case !pause(ctx, retryPause()):
			return nil, gaveUp(ctx, err)
		}
	}
}

// read returns the waiters in no order. It leaves out keys that hold no ticket.
func (q queue) read(ctx context.Context) ([]waiter, error) {
	var waiters []waiter
	for record, err := range q.kv.Scan(ctx, client.Range{Prefix: []byte(q.prefix()), WithTypes: true}) {
		if err != nil {
			return nil, fmt.Errorf("read the queue %q: %w", q.prefix(), err)
		}
		if ticket := string(record.Value); numberOf(ticket) > 0 {
			waiters = append(waiters, waiter{slot: record.Key, ticket: ticket})
		}
	}
	return waiters, nil
}

// tryAlone tries to take the lock without joining the queue. It returns ErrHeld if the lock has a holder or a
// waiter.
func (q queue) tryAlone(ctx context.Context, waiters []waiter, owner []byte) (*Claim, error) {
	if len(waiters) > 0 {
		return nil, ErrHeld
	}
	return contend(ctx, q.kv, q.lock, owner, q.options, false)
}

func ticketAfter(waiters []waiter) string {
	var highest uint64
	for _, w := range waiters {
		highest = max(highest, numberOf(w.ticket))
	}
	return fmt.Sprintf("%0*x%s", ticketDigits, highest+1, rand.Text()[:ticketIDBytes])
}

// numberOf returns the number in a ticket, or zero if the string is not a ticket.
func numberOf(ticket string) uint64 {
	if len(ticket) != ticketDigits+ticketIDBytes {
		return 0
	}
	number, _ := strconv.ParseUint(ticket[:ticketDigits], 16, 64)
	return number
}

func (q queue) pickSlot(waiters int) string {
	return q.prefix() + strconv.Itoa(mathrand.N(max(minSlots, slotsPerWaiter*waiters)))
}

// waitInSlot joins the queue by writing the ticket to the given key (the slot), waits for its turn, and takes the
// lock. It returns ErrHeld if another waiter has the slot, and ErrLost if it loses the slot while waiting.
func (q queue) waitInSlot(ctx context.Context, key, ticket string, owner []byte) (*Claim, error) {
	slot, err := contend(ctx, q.kv, key, []byte(ticket), q.options, false)
	if err != nil {
		return nil, err
	}
	defer func() { _ = slot.Release(ctx) }() // if this fails, the slot expires by itself
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(slot.Context(), cancel)

	var claim *Claim
	if err = q.awaitTurn(waiting, ticket); err == nil {
		claim, err = contend(waiting, q.kv, q.lock, owner, q.options, true)
	}
	if err != nil && slot.Err() != nil {
		return nil, slot.Err()
	}
	return claim, err
}

// awaitTurn returns once no waiter has a lower ticket.
func (q queue) awaitTurn(ctx context.Context, ticket string) error {
	for {
		waiters, err := q.read(ctx)
		if mayPass(err) && pause(ctx, retryPause()) {
			continue
		}
		if err != nil {
			return err
		}
		var ahead waiter
		for _, w := range waiters {
			if w.ticket < ticket && w.ticket > ahead.ticket {
				ahead = w
			}
		}
		if ahead.slot == nil {
			return nil
		}
		predecessor := awaited{kv: q.kv, key: ahead.slot, value: []byte(ahead.ticket), ttl: q.options.TTL}
		if err := predecessor.awaitRemoval(ctx); err != nil {
			return err
		}
	}
}
