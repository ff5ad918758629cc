package schedule

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/pd/cluster"
)

// big is a new cluster of 1,000 stores and 10,000 shards.
func big(zones int) *model {
	m := newModel(0, 0).joinInZones(1000, zones).bootstrap(10_000, 0)
	dice := rand.New(rand.NewPCG(3, 4))
	for _, sh := range m.shards {
		sh.Bytes, sh.Heat = 1<<20+dice.Uint64N(1<<26), dice.Float64()*100
	}
	return m
}

// uneven is like big, but its replicas are placed at random.
func uneven() *model {
	m, dice := newModel(0, 0).joinInZones(1000, 10), rand.New(rand.NewPCG(3, 4))
	for range 10_000 {
		a := dice.IntN(1000)
		sh := m.addShard(1<<20+dice.Uint64N(1<<26), a+1, (a+1+dice.IntN(400))%1000+1, (a+450+dice.IntN(400))%1000+1)
		sh.Heat = dice.Float64() * 100
	}
	return m
}

// BenchmarkPass looks once at 1,000 stores and 10,000 shards: when all is well,
// when much could be better, when a store of a thousand is lost, when a zone of
// ten is, and when nothing may stand where it would have to.
func BenchmarkPass(b *testing.B) {
	for _, c := range []struct {
		name string
		make func() *model
	}{
		{"calm", func() *model { return big(10) }},
		{"uneven", uneven},
		{"store lost", func() *model { m := big(10); m.lose(func(i int) bool { return i == 17 }); return m }},
		{"zone lost", func() *model { m := big(10); m.lose(func(i int) bool { return i%10 == 4 }); return m }},
		{"zone lost, strictly apart", func() *model {
			m := big(3)
			m.rules.Isolation = "zone"
			m.lose(func(i int) bool { return i%3 == 1 })
			return m
		}},
		{"all in one zone but one", func() *model {
			m := uneven()
			for i, s := range m.stores {
				s.Labels = map[string]string{"zone": fmt.Sprint(min(1, i))}
			}
			return m
		}},
	} {
		m := c.make()
		survey := m.paintFast()
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			planned := 0
			for b.Loop() {
				planned = len(Pass(m.input(survey)))
			}
			b.ReportMetric(float64(planned), "operations")
		})
	}
}

// BenchmarkIssues says what is the matter with 10,000 shards when a zone of
// three is lost and no replica may stand elsewhere. The coordinator does so each second.
func BenchmarkIssues(b *testing.B) {
	m := big(3)
	m.rules.Isolation = "zone"
	m.lose(func(i int) bool { return i%3 == 1 })
	survey := m.paintFast()
	for b.Loop() {
		if len(Issues(m.input(survey))) != 1 {
			b.Fatal("nothing is said of it")
		}
	}
}

// lose has stores be gone for long.
func (m *model) lose(which func(i int) bool) {
	for i, s := range m.stores {
		if which(i) {
			m.kill(s.ID)
		}
	}
	m.now = m.now.Add(m.downAfter * 2)
	for _, sh := range m.shards {
		m.live(sh)
	}
}

// paintFast leaves out what each store's disk has: it is quadratic.
func (m *model) paintFast() *cluster.Survey {
	shards := m.shards
	m.shards = nil
	survey := m.paint()
	m.shards = shards
	full := *survey
	for _, sh := range shards {
		full.Shards = append(full.Shards, m.paintShard(sh))
	}
	return cluster.NewSurvey(full)
}
