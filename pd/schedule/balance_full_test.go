package schedule

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
)

var (
	fillSeed  = flag.Uint64("fill-seed", 2, "the first seed of TestAHundredStoresOfMixedSizesFillEvenly")
	fillSeeds = flag.Uint64("fill-seeds", 1, "how many seeds it runs")
)

// withDisks returns a cluster with disks of so many GiB, whose shards have 1 GiB and lie round robin.
func withDisks(shards int, sizes ...uint64) *model {
	m := newModel(len(sizes), shards)
	for i, size := range sizes {
		m.stores[i].CapacityBytes, m.stores[i].AvailableBytes = size*gib, size*gib
	}
	for _, sh := range m.shards {
		sh.Bytes = gib
	}
	return m
}

// occupy lets other files take a fraction of the store's disk.
func (s *mStore) occupy(fraction float64) {
	s.AvailableBytes = uint64(max(0, 1-fraction) * float64(s.CapacityBytes))
}

// diskUse returns the fraction of each disk that is in use.
func (m *model) diskUse() []float64 {
	var all []float64
	for _, s := range m.paint().Stores {
		all = append(all, 1-float64(s.AvailableBytes)/float64(s.CapacityBytes))
	}
	return all
}

func TestReplicasFollowTheDisksAndLeadersDoNot(t *testing.T) {
	for _, bytes := range []uint64{0, gib} {
		m := withDisks(100, 200, 400, 400, 400, 400, 600, 600)
		for _, sh := range m.shards {
			sh.Bytes = bytes
		}
		settle(t, m)
		for i, got := range m.replicas() {
			if want := int(m.stores[i].CapacityBytes / (10 * gib)); got < want-1 || got > want+1 {
				t.Errorf("shards of %d bytes: store %d has %d replicas, want about %d", bytes, i+1, got, want)
			}
		}
		if !within(m.leaders(), 1) {
			t.Errorf("leaders %v", m.leaders())
		}
	}
}

func TestABalancedClusterStaysWhereItIs(t *testing.T) {
	for name, change := range map[string]func(*model){
		"nearly equal disks": func(m *model) {
			m.store(1).CapacityBytes, m.store(2).CapacityBytes = 920*gib, 1090*gib
		},
		"some stores report no size": func(m *model) { m.store(1).CapacityBytes, m.store(2).CapacityBytes = 0, 0 },
		"an explicit weight on a small disk": func(m *model) {
			m.store(1).CapacityBytes, m.store(1).AvailableBytes, m.store(1).HasWeight = 500*gib, 500*gib, true
		},
		"all disks are about full": func(m *model) {
			for i, s := range m.stores {
				s.occupy(0.52 + 0.02*float64(i))
			}
		},
	} {
		m := withDisks(500, 1000, 1000, 1000, 1000, 1000)
		change(m)
		if settle(t, m); m.moved > 0 {
			t.Errorf("%s: %d moves, to %v", name, m.moved, m.replicas())
		}
	}
}

func TestANewStoreOnASharedDiskGetsItsShare(t *testing.T) {
	m := newModel(3, 16)
	m.join(nil)
	for _, s := range m.stores {
		s.occupy(0.84)
	}
	if settle(t, m); !within(m.replicas(), 0) {
		t.Errorf("replicas %v", m.replicas())
	}
}

func TestReplicasLeaveADiskThatOtherFilesFillAndReturnLater(t *testing.T) {
	m := withDisks(40, 100, 100, 100, 100)
	m.store(4).HasWeight = true
	m.store(4).occupy(0.645)
	if ops, _, _ := Forecast(m.input(m.paint()), nil); len(slices.DeleteFunc(ops, movesNoReplica)) != 10 {
		t.Errorf("the forecast does not have the 10 moves that are needed: %v", ops)
	}
	m.tick()
	expectRemark(t, m.controller.Running()[0].Why, "store 4 has only 5.5 GiB of 100 GiB free")
	expectRemark(t, Issues(m.input(m.paint()))[0].What, "its replicas are moving")
	settle(t, m)
	if use := m.diskUse()[3]; use > 0.85 || m.moved != 10 {
		t.Fatalf("after %d moves the disk is %.2f full", m.moved, use)
	}

	for second := range 600 { // compactions take space and return it
		m.store(4).occupy(0.645 - 0.08*float64(second/20%2))
		m.tick()
	}
	if m.moved != 10 {
		t.Errorf("%d more moves while the free space varied", m.moved-10)
	}

	m.store(4).occupy(0)
	if settle(t, m); !within(m.replicas(), 1) {
		t.Errorf("replicas %v", m.replicas())
	}
}

func TestCrowdedDisksWhoseFreeSpaceVariesComeToRest(t *testing.T) {
	for seed := range uint64(20) {
		m, random := withDisks(40, 100, 100, 100, 100, 100, 100), rand.New(rand.NewPCG(seed, 0))
		others := []float64{0, 0, 0.5, 0.55 + 0.1*random.Float64(), 0.6 + 0.1*random.Float64(), 0.7}
		rested := 0
		for second := range 600 {
			for i, s := range m.stores {
				s.occupy(others[i] + 0.07*float64(random.IntN(2)))
			}
			if m.tick(); second < 200 {
				rested = m.moved
			}
		}
		if m.moved != rested {
			t.Errorf("seed %d: %d late moves", seed, m.moved-rested)
		}
	}
}

func movesNoReplica(op *operation.Operation) bool { return op.By != balanceScheduler }

func expectRemark(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%q lacks %q", got, want)
	}
}

func TestReplicasLeaveAStoreThatHasStoppedTakingWrites(t *testing.T) {
	m := withDisks(8, 100, 100, 100, 100)
	m.store(4).occupy(1)
	m.store(4).DiskLow, m.bytesPerTick = true, gib
	for _, sh := range m.shards {
		if p := sh.Peer(4); p != nil && p.ID != sh.Leader {
			sh.behind[p.ID] = 1 << 60
		}
	}
	if settle(t, m); m.replicas()[3] != 0 {
		t.Errorf("replicas %v", m.replicas())
	}
}

func TestReplicasLeaveASmallDiskBeforeItRefusesWrites(t *testing.T) {
	m := withDisks(8, 10, 10, 10, 10)
	m.store(4).TightBytes = 5 * gib
	if settle(t, m); m.replicas()[3] != 5 {
		t.Errorf("replicas %v", m.replicas())
	}
}

func TestAFullDiskKeepsReplicasThatItsZoneNeeds(t *testing.T) {
	m := withDisks(0, 100, 100, 100, 400)
	for i, zone := range []string{"a", "b", "c", "c"} {
		m.stores[i].Labels = map[string]string{"zone": zone}
	}
	for range 20 {
		m.addShard(gib, 1, 2, 3)
	}
	m.store(1).occupy(0.7)
	settle(t, m)
	if r := m.replicas(); !slices.Equal(r, []int{20, 20, 4, 16}) {
		t.Errorf("replicas %v", r)
	}
	expectRemark(t, Issues(m.input(m.paint()))[0].What, "other zones")
	note, _ := WhyStore(m.input(m.paint()), 4)
	expectRemark(t, note.String(), "(weight 4, for a disk of 400 GiB)")
}

// The shards grow until they take 60 % of all disks. Meanwhile other programs fill some disks, and
// compactions make the free space vary. Even seeds have three zones.
func TestAHundredStoresOfMixedSizesFillEvenly(t *testing.T) {
	slowtest.Skip(t)
	for seed := *fillSeed; seed < *fillSeed+*fillSeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			f := newFilling(seed)
			for second := range fillSeconds {
				f.grow(float64(second+1) / fillSeconds)
				f.tick(t)
			}
			loaded := f.moved
			for range 60 {
				f.tick(t)
			}
			rested := f.moved
			for range 120 {
				f.tick(t)
			}
			use := f.diskUse()[crowdedStores:]
			t.Logf("%d moves under load, and %d after it; disks are %.2f to %.2f full", loaded, rested-loaded, slices.Min(use), slices.Max(use))
			if f.moved != rested || f.wrong != "" {
				t.Errorf("%d moves long after the load has ended; %s", f.moved-rested, f.wrong)
			}
			if slices.Max(use)-slices.Min(use) > 0.3 {
				t.Errorf("the disks are unevenly filled: %.2f", use)
			}
			for _, sh := range f.shards {
				if zones := f.zonesOf(sh); zones != "" && zones != "abc" {
					t.Fatalf("shard %v is in the zones %s", sh.ID, zones)
				}
			}
		})
	}
}

const (
	fillSeconds = 300
	// Other programs take 60 % of the disks of the first crowdedStores.
	crowdedStores = 5
)

// filling is a cluster whose data grows.
type filling struct {
	*model
	random *rand.Rand
	// finalBytes has the size that each shard reaches, and progress is the part of it that is written.
	finalBytes []float64
	progress   float64
}

func newFilling(seed uint64) *filling {
	const stores, shards = 100, 1200
	f := &filling{model: newModel(0, 0), random: rand.New(rand.NewPCG(seed, 0))}
	total, size := 0.0, 0.0
	for i := range stores {
		s := f.join(nil)
		if seed%2 == 0 {
			s.Labels = map[string]string{"zone": string(rune('a' + i%3))}
		}
		if s.Labels == nil || i%3 == 0 { // zones need about the same capacity
			size = float64(uint64(128*gib) << f.random.IntN(4))
		}
		s.CapacityBytes = uint64(size * (0.97 + 0.06*f.random.Float64()))
		total += float64(s.CapacityBytes)
	}
	for i := range shards {
		first := i % (stores - 2)
		f.addShard(0, first+1, first+2, first+3)
		f.finalBytes = append(f.finalBytes, 0.6*total/(3*shards)*(0.5+f.random.Float64()))
	}
	return f
}

func (f *filling) grow(progress float64) {
	f.progress = progress
	for i, sh := range f.shards {
		sh.Bytes = uint64(progress * f.finalBytes[i])
	}
}

// tick lets a second pass. No store may be low on disk while another is under half full.
func (f *filling) tick(t *testing.T) {
	t.Helper()
	for _, s := range f.stores {
		other := 0.04 * float64(f.random.IntN(2))
		if s.ID <= ident.StoreID(crowdedStores) {
			other += 0.6 * f.progress
		}
		s.occupy(other)
	}
	f.model.tick()
	stores := f.paint().Stores
	low := slices.IndexFunc(stores, func(s cluster.StoreInfo) bool { return s.AvailableBytes < gib })
	roomy := slices.IndexFunc(stores, func(s cluster.StoreInfo) bool { return s.AvailableBytes > s.CapacityBytes/2 })
	if low >= 0 && roomy >= 0 {
		t.Fatalf("with %.0f %% of the data, store %d is low on disk while store %d is under half full", 100*f.progress, low+1, roomy+1)
	}
}
