package sim

// Time is virtual, in microseconds since the beginning of the run.
type Time int64

const (
	microsecond Time = 1
	millisecond      = 1000 * microsecond
	second           = 1000 * millisecond
)

// event is a scheduled action. Events with equal times run in scheduling order.
type event struct {
	at    Time
	order uint64
	do    func()
}

// queue is a binary heap of events. container/heap would box each of them.
type queue []event

func (q queue) before(i, j int) bool {
	return q[i].at < q[j].at || (q[i].at == q[j].at && q[i].order < q[j].order)
}

func (q *queue) push(e event) {
	*q = append(*q, e)
	h := *q
	for i := len(h) - 1; i > 0; {
		parent := (i - 1) / 2
		if !h.before(i, parent) {
			return
		}
		h[i], h[parent] = h[parent], h[i]
		i = parent
	}
}

func (q *queue) pop() event {
	h := *q
	top, last := h[0], len(h)-1
	h[0] = h[last]
	h[last] = event{}
	*q = h[:last]
	(*q).sink()
	return top
}

func (q queue) sink() {
	for i := 0; ; {
		least := i
		for _, child := range [2]int{2*i + 1, 2*i + 2} {
			if child < len(q) && q.before(child, least) {
				least = child
			}
		}
		if least == i {
			return
		}
		q[i], q[least] = q[least], q[i]
		i = least
	}
}
