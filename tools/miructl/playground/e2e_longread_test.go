package playground_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// keepWriting repeats a command on another connection until the test ends.
func (d *demo) keepWriting(t *testing.T, command ...string) {
	c := redistest.Dial(t, d.ready.Routers[0].Redis)
	c.Do("auth", d.token)
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	writer.Go(func() {
		for t.Context().Err() == nil {
			c.Do(command...)
		}
	})
}

func TestEndToEndLargeRepliesAndLongSearchesCompleteBesideAWriter(t *testing.T) {
	const batch, batches = 1 << 10, 16
	d := startDemo(t)
	push := append([]string{"rpush", "l"}, slices.Repeat([]string{strings.Repeat("v", 1<<10)}, batch)...)
	for range batches {
		d.redis.Do(push...)
	}
	// The search must read every element, because only the last byte differs.
	last := strings.Repeat("v", 1<<10-1) + "x"
	d.redis.Do("rpush", "l", last)
	d.keepWriting(t, "lset", "l", "0", "changed")

	all := d.redis.Do("lrange", "l", "0", "-1")
	if !strings.HasPrefix(all, fmt.Sprintf("*%d\r", batch*batches+1)) || !strings.HasSuffix(all, last+"\r\n") {
		t.Errorf("the reply has %d bytes: %.200q", len(all), all)
	}
	expectText(t, d.redis.Do("lpos", "l", last), fmt.Sprint(":", batch*batches))
	expectText(t, d.redis.Do("linsert", "l", "before", last, "new"), fmt.Sprint(":", batch*batches+2))
	expectText(t, d.redis.Do("lrem", "l", "0", last), ":1")
	expectText(t, d.redis.Do("lrem", "l", "0", last), ":0")
	expectText(t, d.redis.Do("lindex", "l", "-1"), "new")
}
