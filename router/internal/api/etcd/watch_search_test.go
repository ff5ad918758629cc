package etcd

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// A history of searchedPages is far larger than searchedConfig keeps in memory.
const searchedPages = 24

var searchedConfig = Config{EventBytes: 3 * eventPageRecords * eventOverhead}

// pagesRead returns how many pages of the history a function causes to be read.
func (f *fixture) pagesRead(run func()) int {
	_, scanned := f.shard.cost(run)
	return scanned / eventPageRecords
}

func TestWatchesThatResumeAtDifferentRevisionsShareOneScan(t *testing.T) {
	for name, count := range map[string]int{"one stream": 1, "many streams": 100} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, searchedConfig, func(t *testing.T, f *fixture) {
				f.putMany(searchedPages*eventPageRecords, 1)
				last := f.put("quiet", "v")
				var streams []testWatches
				for range count {
					streams = append(streams, f.watches())
				}
				events := 0
				pages := f.pagesRead(func() {
					release := holdScans(f, isOldRead)
					for i := range 100 {
						streams[i%count].start(keysFrom("quiet", "", 2+int64(i*37%100)*(last-2)/100))
					}
					release()
					for _, s := range streams {
						events += len(revisionsOf(s.drain()))
					}
				})
				if t.Log(pages, "pages"); events != 100 || pages > searchedPages*5/4 {
					t.Errorf("100 watches got %d events, and read %d pages of %d", events, pages, searchedPages)
				}
			})
		})
	}
}

func TestAStalledStreamHoldsUpNoSearch(t *testing.T) {
	inBubble(t, searchedConfig, func(t *testing.T, f *fixture) {
		const keys = 8 * eventPageRecords
		f.putMany(keys, 1)
		last := f.put("quiet", "v")
		stalled, other := f.watch(keysFrom("k", "l", 2)), f.watch(keysFrom("quiet", "", 3))
		other.want(fmt.Sprintf("0: quiet=v@%d.%[1]d.1", last))
		if got := revisionsOf(stalled.drain()); len(got) != keys || !slices.IsSorted(got) {
			t.Errorf("the stalled watch got %d events of %d", len(got), keys)
		}
	})
}

func TestAWatchThatIsNearlyUpToDateDoesNotWaitForAnOldOne(t *testing.T) {
	inBubble(t, searchedConfig, func(t *testing.T, f *fixture) {
		f.putMany(searchedPages*eventPageRecords, 1)
		last, allowed := f.put("quiet", "v"), make(chan struct{}, searchStepsPerTurn)
		defer close(allowed)
		f.shard.intercept(func(r *kvpb.Request, apply func() *kvpb.Response) *kvpb.Response {
			if r.GetScanPage() != nil {
				<-allowed
			}
			return apply()
		})
		f.watch(keysFrom("absent", "", 2))
		recent := f.watch(keysFrom("quiet", "", last))
		synctest.Wait()
		for range searchStepsPerTurn {
			allowed <- struct{}{}
		}
		recent.want(fmt.Sprintf("0: quiet=v@%d.%[1]d.1", last))
	})
}

func TestRareEventsAreFoundWhereverTheyLie(t *testing.T) {
	for _, eventBytes := range []int{1, searchedConfig.EventBytes, 0} {
		inBubble(t, Config{EventBytes: eventBytes}, func(t *testing.T, f *fixture) {
			live := f.watch(keysFrom("rare", "", 0))
			var want []int64
			for _, gap := range []int{0, 1, maxMisses - 1, maxMisses, maxMisses + 1, 3 * maxMisses} {
				want = append(want, f.put("rare", "v"))
				f.putMany(gap, 1)
			}
			streams := []testWatches{live}
			for _, start := range want[1:] {
				streams = append(streams, f.watch(keysFrom("rare", "", start)))
			}
			for i, s := range streams {
				if got := revisionsOf(s.drain()); !slices.Equal(got, want[i:]) {
					t.Errorf("a watch got %v, want %v", got, want[i:])
				}
			}
		})
	}
}
