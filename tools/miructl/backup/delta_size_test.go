package backup

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var queueElements = flag.Int("elements", 5000, "of the list and the stream in TestABusyQueueDoesNotShipWhole")

func TestABusyQueueDoesNotShipWhole(t *testing.T) {
	const jobs, jobBytes = 100, 16
	n := *queueElements
	job := func(i int) string { return fmt.Sprintf("job-%0*d", jobBytes-4, i) }
	x := newIdlePair(t)
	for first := 0; first < n; first += 1000 {
		list, commands := words("RPUSH", "list"), [][]any{}
		for i := first; i < min(n, first+1000); i++ {
			list, commands = append(list, job(i)), append(commands, words("XADD", "stream", fmt.Sprint(i+1, "-0"), "f", job(i)))
		}
		x.do(append(commands, list)...)
	}
	x.do(words("XGROUP", "CREATE", "stream", "group", "0"))
	x.step(x.source)
	standby := x.process()
	x.must(x.catchUp(standby))

	for _, key := range []string{"list", "stream"} {
		for i := range jobs {
			if key == "list" {
				x.do(words("RPUSH", key, job(n+i)), words("LPOP", key))
				continue
			}
			x.do(words("XADD", key, "MAXLEN", n, fmt.Sprint(n+i+1, "-0"), "f", job(n+i)),
				words("XREADGROUP", "GROUP", "group", "c", "COUNT", 2, "STREAMS", key, ">"), words("XACK", key, "group", fmt.Sprint(i+2, "-0")))
		}
		d := x.step(x.source)
		size, began := d.Size(), time.Now()
		if size.Keys != 1 || size.Bytes < jobs*jobBytes || size.Bytes > 8*jobs*jobBytes {
			t.Errorf("%d jobs of %d bytes have passed through the %s, and the delta has %+v", jobs, jobBytes, key, size)
		}
		traffic := x.countTraffic()
		x.must(standby.advance(t.Context()))
		if traffic.Load() > 3*size.Bytes {
			t.Errorf("the standby's stores got %d bytes for a delta of %d", traffic.Load(), size.Bytes)
		}
		t.Logf("%s of %d elements: the delta has %d bytes, stored in %d, and the standby took %v", key, n, size.Bytes, size.Stored, time.Since(began))
	}
	x.mustHold(x.source.head)
	t.Logf("the base has %d bytes", x.chains()[0].Bases[0].Manifest.Bytes)
}
