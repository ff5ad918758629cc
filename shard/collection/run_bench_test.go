package collection

import (
	"fmt"
	"testing"
)

// BenchmarkWrite leaves the stored collection as it is, so each turn decodes and encodes its paths.
func BenchmarkWrite(b *testing.B) {
	value := make([]byte, 32)
	name := func(n int) []byte { return fmt.Appendf(nil, "m%010d", n) }
	for _, c := range []struct {
		name string
		op   func(n, turn int) *Op
	}{
		{"HSET", func(n, _ int) *Op { return &Op{Code: HSet, Args: [][]byte{name(n), value}} }},
		{"ZADD", func(n, turn int) *Op {
			return &Op{Code: ZAdd, Ints: []int64{FromFloat(float64(n ^ turn))}, Args: [][]byte{name(n)}}
		}},
		{"XADD", func(int, int) *Op {
			return &Op{Code: XAdd, Flags: XAutoID, Time: 1, Ints: make([]int64, 5), Args: [][]byte{[]byte("v"), value}}
		}},
	} {
		for _, size := range []int{10, 30, 100_000} {
			b.Run(fmt.Sprint(c.name, "/", size), func(b *testing.B) {
				nodes := nodeMap{}
				stored := Stored{Nodes: nodes}
				for n := range size {
					result, err := Run(c.op(n, 0), stored)
					if err != nil || result.Refused != 0 {
						b.Fatal(err, result.Reply.Decode())
					}
					stored = Stored{Exists: true, Type: result.Type, Body: result.Body, Nodes: nodes}
					for _, node := range result.Written {
						nodes[node.Number] = node.Data
					}
				}
				ops := make([]*Op, 1024)
				for i := range ops {
					ops[i] = c.op(i*7919%size, 1+i*31)
				}
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					if _, err := Run(ops[i%len(ops)], stored); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
