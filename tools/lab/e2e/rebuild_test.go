package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// rebuildScene is one shard on three stores, with cold data in their table files.
type rebuildScene struct {
	*cluster
	cold      string // the value of each cold key
	leader    *process
	followers []*process
}

func beginRebuildScene(c *cluster, coldMiB int) rebuildScene {
	c.begin()
	value := make([]byte, 256<<10)
	rand.Read(value)
	s, conn := rebuildScene{cluster: c, cold: string(value)}, redistest.Dial(c.t, c.router.redis)
	for key := range 4 * coldMiB {
		eventually(c.t, time.Minute, "a write", func() error { return lacksText(conn.Do("SET", fmt.Sprint("cold", key), s.cold), "+OK") })
	}
	for _, p := range c.stores {
		p.stop()
		p.start() // writes a table file
		c.awaitHealthy()
	}
	s.leader = c.awaitLeaderOf("hot")
	s.followers = slices.DeleteFunc(slices.Clone(c.stores), func(p *process) bool { return p == s.leader })
	return s
}

// damage flips a bit on each of the stores, and has a verification find it.
func (s rebuildScene) damage(stores ...*process) {
	for _, p := range stores {
		p.flipBitOf(s.cold)
	}
	s.awaitVerdict(6, "damaged")
}

func (s rebuildScene) awaitRebuilt(stores ...*process) {
	for _, p := range stores {
		eventually(s.t, 3*time.Minute, "a rebuild", func() error { return lacksText(p.logText(), "replica rebuilt from a good copy") })
	}
}

// keepWriting writes until the returned function is called, which returns the longest time without a success.
func (s rebuildScene) keepWriting() (stop func() time.Duration) {
	kv, longest := s.open(), make(chan time.Duration, 1)
	ctx, cancel := context.WithCancel(s.t.Context())
	go func() {
		pause, last := time.Duration(0), time.Now()
		for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
			_, err := kv.Put(ctx, []byte("hot"), []byte("v"))
			pause = max(pause, time.Since(last))
			if err == nil {
				last = time.Now()
			}
		}
		longest <- pause
	}()
	return func() time.Duration {
		cancel()
		return <-longest
	}
}

// Each rebuild takes 12 s.
func TestEndToEndWritesGoOnDuringRebuilds(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const waiver = "new writes reach the disks of only a minority"
	for name, play := range map[string]func(rebuildScene){
		"two damaged followers": func(s rebuildScene) {
			s.damage(s.followers...)
			s.awaitRebuilt(s.followers...)
			if strings.Contains(s.leader.logText(), waiver) {
				s.t.Error("the followers were frozen at the same time")
			}
		},
		"beside a stopped store": func(s rebuildScene) {
			s.followers[1].stop()
			s.damage(s.followers[0])
			s.healthNames("reach no majority of disks until a damaged copy is rebuilt")
			s.awaitRebuilt(s.followers[0])
			expectText(s.t, s.leader.logText(), waiver)
			s.followers[1].start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := beginRebuildScene(planCluster(t, 3, 1, fewReplicas, "--snapshot-bytes-per-second=1048576"), 12)
			stop := s.keepWriting()
			defer func() {
				pause := stop()
				t.Logf("the longest pause of writes took %v", pause)
				if pause > 5*time.Second {
					t.Fail()
				}
			}()
			play(s)
			s.awaitHealthy()
			s.awaitVerdict(0, "good replicas: 3 of 3")
		})
	}
}

func (p *process) logText() string {
	text, _ := os.ReadFile(p.spec.Log)
	return string(text)
}
