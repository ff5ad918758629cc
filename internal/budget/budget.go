// Package budget has the flow controls of all processes, one of each kind:
//
//	Budget            counts bytes or requests, and refuses the excess at once
//	Budget.AwaitRoom  delays work that would be refused, and ignores stalled clients
//	Shared            is a Budget in which each user has a share
//	Window            queues large transfers, and takes the room of lost ones back
//	Ceiling           bounds the sum of budgets, and keeps a reserve for each
//
// Each listener has its own budgets, so that slow clients of one protocol cannot starve another.
// A charge is the memory that a request causes, which can be far more than its bytes on the wire.
//
//	listener  acquires when              releases when
//	gRPC      a call or message arrives  it ends, or is decoded (untrusted.Gate)
//	gRPC      a response is ready        gRPC frees its buffer (vtcodec.Charged)
//	store     a reply is to be built     the send returns (kvnode/store/replies.go)
//	Redis     a command or value arrives its batch of replies is written
//	Redis     it reads ahead             the parser has consumed the bytes
//	HTTP      a body or value arrives    the handler returns
//
// A stream that ends also releases the responses in its queue (callstream).
package budget

import "sync/atomic"

// Cost returns how many bytes a budget charges for a message of the given size.
func Cost(size int) int { return max(0, size-FreeBytes) }

// Budget counts bytes, or other units, against a limit. It is safe for concurrent use. Only AwaitRoom waits.
type Budget struct {
	Max  int64 // the limit, which must not change once the budget is in use
	used atomic.Int64

	account *Account // nil unless the budget has joined a Ceiling
	queue   queue
}

// Join puts the budget under the Ceiling that the account belongs to. Call it after setting Max and before using the
// budget. The account may be nil.
func (b *Budget) Join(a *Account) *Budget {
	a.Track(&b.used, b.Max)
	b.account = a
	return b
}

// TryAcquire counts n bytes if they fit; zero bytes always fit. Refused bytes are
// not counted even briefly: other callers and the metrics would see them.
func (b *Budget) TryAcquire(n int) bool { return b.tryAcquire(n, false) }

// TryAcquireSparing is like TryAcquire, but keeps an eighth of the budget free for other callers. Use it for
// charges that are large or are held for long.
func (b *Budget) TryAcquireSparing(n int) bool { return b.tryAcquire(n, true) }

// TryAcquireAlone acquires n bytes only if the budget is entirely unused. n may exceed the limit.
func (b *Budget) TryAcquireAlone(n int) bool { return b.used.CompareAndSwap(0, int64(n)) }

func (b *Budget) tryAcquire(n int, sparing bool) bool {
	if n == 0 {
		return true
	}
	limit := b.Max
	if sparing {
		limit -= b.Max / sparedPart
	}
	for used := b.Used(); int64(n) <= limit-used; used = b.Used() {
		room := used + int64(n)
		if sparing {
			room += Spare(room)
		}
		if !b.account.Allows(room) {
			return false
		}
		if b.used.CompareAndSwap(used, used+int64(n)) {
			return true
		}
	}
	return false
}

// TryGrow acquires the difference in Cost when a message grows from the first size to the second.
func (b *Budget) TryGrow(from, to int) bool { return b.TryAcquire(Cost(to) - Cost(from)) }

// ForceAcquire counts n bytes that cannot be refused, even above the limit.
func (b *Budget) ForceAcquire(n int) { b.used.Add(int64(n)) }

// Release returns n acquired bytes. If n is zero, b may be nil.
func (b *Budget) Release(n int) {
	if n != 0 {
		b.used.Add(int64(-n))
	}
}

// Used returns the bytes that are acquired and not yet released.
func (b *Budget) Used() int64 { return b.used.Load() }

// Limit returns how much the budget could hold now. That is less than Max while other budgets use up the Ceiling that
// they share with it.
func (b *Budget) Limit() int64 { return b.account.Limit(b.Max) }

// Explain returns a remark for the text of a refusal if the ceiling has lowered the limit. See Account.Explain.
func (b *Budget) Explain() string { return b.account.Explain() }

// Overdrawn reports whether the usage exceeds what Max or the Ceiling allows, as it can after ForceAcquire.
func (b *Budget) Overdrawn() bool {
	used := b.Used()
	return used > b.Max || !b.account.Allows(used)
}

// Scarce reports whether more than half of the budget is used, so that AwaitRoom may wait.
func (b *Budget) Scarce() bool { return b.Used() > b.Limit()/2 }
