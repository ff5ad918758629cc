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

// queue puts the waiters of a lock in order, as in Lamport's bakery algorithm. Each waiter has a slot, which is a key
// with a TTL. The slot holds the waiter's ticket, a number that gives its place in the queue.
//
//  1. A new waiter scans the slots, and picks a ticket higher than all that it sees.
//  2. It writes that ticket to a free slot.
//  3. While any slot has a lower ticket, it waits for the waiter just ahead to leave.
//  4. It takes the lock's key, as a plain mutex does, and releases its slot.
//
// The queue provides only fairness. Mutual exclusion depends on the lock's key alone. So the lock is safe even if a
// process ignores the queue, or two waiters both think that they are first.
//
// Step 1 needs no snapshot. A scan never misses a key that exists throughout the scan, so it finds all earlier
// waiters.
//
// Slots reuse a small set of key names. With unique names, every past waiter would leave a tombstone in RocksDB, and
// scans would get slower.
type queue struct {
	kv      *client.Client
	lock    string
	options Options
}

// waiter is one process in a lock's queue.
type waiter struct {
	slot []byte
	// ticket gives the waiter's place in the queue. It is a number, followed by a random ID to break ties. Tickets
	// are compared as strings.
	ticket string
}

const (
	// A ticket gives a waiter's place in the lock's queue. It consists of a hexadecimal number and a random ID, with
	// these lengths. Their sum must not exceed 32 bytes. Waiters read each other's tickets from watch events, which
	// may omit longer values.
	ticketDigits, ticketIDBytes = 12, 20
	// To join a lock's queue, a waiter writes to a randomly chosen key, called a slot. The number of slots to choose
	// from is max(minSlots, slotsPerWaiter * waiters), so the chosen slot is usually free.
	minSlots, slotsPerWaiter = 64, 4
)

// prefix returns the common prefix of the waiters' keys. Its hash {tag} puts all these keys into the lock's shard, so
// a scan of them reads only that shard.
func (q queue) prefix() string { return q.lock + "/waiters/{" + q.lock + "}/" }

// acquire joins the queue, and takes the lock when it is this waiter's turn. If told not to wait, it does not join,
// and returns ErrHeld if the lock has a holder or a waiter.
func (q queue) acquire(ctx context.Context, owner []byte, wait bool) (*Claim, error) {
	// All retries use the same ticket, so the waiter keeps its place even if it drops out of the queue during an
	// outage.
	var ticket string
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
		// Here ErrHeld means that another waiter already has the slot that pickSlot chose. Pick again at once.
		case errors.Is(err, ErrHeld):
		case !errors.Is(err, ErrLost) && !mayPass(err):
			return claim, err
		case !pause(ctx, retryPause()):
			return nil, gaveUp(ctx, err)
		}
	}
}

// read returns the waiters in the lock's queue, unsorted. It skips any key whose value is not a ticket.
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

// numberOf returns the number at the start of a ticket. It returns zero if the string is not a ticket.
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

// waitInSlot joins the lock's queue, waits for this waiter's turn, and takes the lock. To join, it writes the ticket
// to the given key, which is called the waiter's slot. Lower tickets go first.
//
// The error is ErrHeld if another waiter already has that slot. It is ErrLost if the slot expires or is removed
// during the wait.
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

// awaitTurn waits until this waiter is first in the lock's queue. The waiter with the lowest ticket is first.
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
