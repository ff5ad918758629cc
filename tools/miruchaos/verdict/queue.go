package verdict

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/tools/internal/history"
)

// Queue checks that each element of a queue is delivered exactly once. It is safe for concurrent use.
//
// Producers push unique elements, and no call is retried. At the end, each element must be either with one consumer
// or still in the queue. A reliable queue keeps a popped element until the consumer acknowledges it, and must not
// lose any. Other queues lose an element if the reply to its pop is lost (C20). The check therefore allows one
// undelivered element for each pop with an unknown outcome.
type Queue struct {
	Reliable bool

	mu       sync.Mutex
	elements map[string]*element
	inOrder  []*element
	taken    map[int][]*element // the elements that each consumer has got, in order
	counts   QueueCounts
	found    error // the first violation
}

// QueueCounts say what happened to the elements of queues.
type QueueCounts struct {
	Pushed  int // elements whose push was acknowledged
	Taken   int
	InDoubt int // pops with an unknown outcome
	// Lost and Stranded count the elements that were taken from the queue, but whose reply reached no consumer. A
	// lost element is gone. A stranded element is still held by the queue, which waits for its acknowledgement.
	Lost, Stranded int
}

// Add adds other counts.
func (c *QueueCounts) Add(o QueueCounts) {
	c.Pushed += o.Pushed
	c.Taken += o.Taken
	c.InDoubt += o.InDoubt
	c.Lost += o.Lost
	c.Stranded += o.Stranded
}

func (c QueueCounts) String() string {
	return fmt.Sprintf("%d pushed, %d taken; %d lost and %d still held after %d takes with an unknown outcome", c.Pushed, c.Taken, c.Lost, c.Stranded, c.InDoubt)
}

type element struct {
	text            string
	producer, order int
	push, finish    outcome
	taken           bool
}

// outcome is how a call has ended.
type outcome int

const (
	notSent outcome = iota
	unknown         // the call is still in flight, or has failed but may have taken effect
	acknowledged
	refused
)

func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return acknowledged
	case errors.Is(err, history.ErrRefused):
		return refused
	}
	return unknown
}

// firstWord returns a value up to its first space, which leaves out the padding.
func firstWord(text string) string {
	word, _, _ := strings.Cut(text, " ")
	return word
}

func (e *element) String() string { return "element " + firstWord(e.text) }

// Push calls the given function to push elements to the queue, and records the outcome. Each producer must make only
// one call at a time.
func (q *Queue) Push(producer int, texts []string, push func() error) error {
	q.offer(producer, texts)
	err := push()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, text := range texts {
		q.elements[text].push = outcomeOf(err)
	}
	if err == nil {
		q.counts.Pushed += len(texts)
	}
	return err
}

func (q *Queue) offer(producer int, texts []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.elements == nil {
		q.elements, q.taken = map[string]*element{}, map[int][]*element{}
	}
	for _, text := range texts {
		e := &element{text: text, producer: producer, order: len(q.inOrder), push: unknown}
		q.elements[text] = e
		q.inOrder = append(q.inOrder, e)
	}
}

// Took records that a consumer has received an element. Each consumer must request only one element at a time.
func (q *Queue) Took(consumer int, text string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch e := q.elements[text]; {
	case e == nil:
		q.fail("a consumer got %q, which no producer has pushed", firstWord(text))
	case e.taken:
		q.fail("%v came out twice", e)
	default:
		e.taken = true
		q.taken[consumer] = append(q.taken[consumer], e)
		q.counts.Taken++
	}
}

// TakeFailed records a failed attempt to take an element from the queue.
func (q *Queue) TakeFailed(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if outcomeOf(err) == unknown {
		q.counts.InDoubt++
	}
}

// Finished records the result of a consumer's acknowledgement of an element. "removed" says whether the queue still
// held the element and has now removed it.
func (q *Queue) Finished(text string, removed bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.elements[text]
	if e == nil {
		return // the method Took has already reported the unknown element
	}
	e.finish = outcomeOf(err)
	if err == nil && !removed {
		q.fail("%v was taken, and was not held when its consumer finished it", e)
	}
}

func (q *Queue) fail(format string, args ...any) {
	q.found = cmp.Or(q.found, fmt.Errorf(format, args...))
}

// Violation returns the first violation so far, or nil.
func (q *Queue) Violation() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.found
}

// Counts returns the statistics so far. Their fields Lost and Stranded are filled in only by Queue.Check.
func (q *Queue) Counts() QueueCounts {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.counts
}

// Backlog returns how many elements may still be in the queue. It counts each element that no consumer has received,
// unless its push was refused.
func (q *Queue) Backlog() (elements int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.inOrder {
		if e.push != refused && !e.taken {
			elements++
		}
	}
	return elements
}

// Check compares the recorded calls with the queue's contents, and returns the first violation. The contents must
// have been read at one moment after the last call.
func (q *Queue) Check(waiting, held []string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	isWaiting, isHeld := q.setOf(waiting), q.setOf(held)
	var lost []*element
	for _, e := range q.inOrder {
		switch {
		case e.push == refused && (e.taken || isWaiting[e] || isHeld[e]):
			q.fail("%v is in the queue, although its push was refused", e)
		case isWaiting[e] && (e.taken || isHeld[e]):
			q.fail("%v came out and still waits", e)
		case e.taken:
			q.checkFinish(e, isHeld[e])
		case isHeld[e]:
			q.counts.Stranded++
		case e.push == acknowledged && !isWaiting[e]:
			lost = append(lost, e)
		}
	}
	q.counts.Lost = len(lost)
	switch {
	case q.Reliable && len(lost) > 0:
		q.fail("acknowledged elements are lost: %d, the first is %v", len(lost), lost[0])
	case len(lost) > q.counts.InDoubt:
		q.fail("acknowledged elements are lost: %d, the first is %v, and only %d takes have an unknown outcome", len(lost), lost[0], q.counts.InDoubt)
	case q.counts.Stranded > q.counts.InDoubt:
		q.fail("%d elements are held for no consumer, and only %d takes have an unknown outcome", q.counts.Stranded, q.counts.InDoubt)
	}
	q.checkOrder()
	return q.found
}

func (q *Queue) setOf(texts []string) map[*element]bool {
	set := map[*element]bool{}
	for _, text := range texts {
		switch e := q.elements[text]; {
		case e == nil:
			q.fail("the queue has %q, which no producer has pushed", firstWord(text))
		case set[e]:
			q.fail("the queue has %v twice", e)
		default:
			set[e] = true
		}
	}
	return set
}

func (q *Queue) checkFinish(e *element, held bool) {
	switch {
	case held && e.finish == acknowledged:
		q.fail("%v was finished and is still held", e)
	case !held && q.Reliable && (e.finish == notSent || e.finish == refused):
		q.fail("%v is no longer held, although it was not finished", e)
	}
}

// checkOrder checks that each consumer got the elements of each producer in order. It exempts pushes with an unknown
// outcome, which may take effect late.
func (q *Queue) checkOrder() {
	for _, taken := range q.taken {
		last := map[int]*element{}
		for _, e := range slices.DeleteFunc(slices.Clone(taken), func(e *element) bool { return e.push != acknowledged }) {
			if before := last[e.producer]; before != nil && before.order > e.order {
				q.fail("%v came out before %v, which was pushed earlier", before, e)
			}
			last[e.producer] = e
		}
	}
}
