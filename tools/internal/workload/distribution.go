package workload

import (
	"fmt"
	"math"
	"math/rand/v2"
)

// Distribution chooses the index of the next key to access, among n keys. A Distribution belongs to one goroutine.
// Clone makes a copy for another goroutine.
type Distribution interface {
	Next(r *rand.Rand, n uint64) uint64
	Clone() Distribution
}

// NewDistribution returns the distribution with the given name, for about n keys.
func NewDistribution(name string, n uint64) (Distribution, error) {
	switch name {
	case "uniform":
		return uniform{}, nil
	case "zipfian":
		return newZipfian(n), nil
	case "latest":
		return latest{newZipfian(n)}, nil
	}
	return nil, fmt.Errorf("distribution %q: choose uniform, zipfian or latest", name)
}

type uniform struct{}

func (uniform) Next(r *rand.Rand, n uint64) uint64 { return r.Uint64N(n) }

func (u uniform) Clone() Distribution { return u }

// zipfianTheta is YCSB's exponent. With it the most popular of a million keys takes 6.5 % of all requests. rand.Zipf
// cannot be used, because it needs an exponent above 1.
const zipfianTheta = 0.99

// zipfian chooses key i with a probability proportional to 1/(i+1)^theta. The algorithm is from Gray et al., "Quickly
// Generating Billion-Record Synthetic Databases" (SIGMOD 1994).
type zipfian struct {
	n     uint64
	zetan float64 // the sum of 1/i^theta for i in 1..n
	alpha float64
	eta   float64
}

func newZipfian(n uint64) *zipfian {
	z := &zipfian{alpha: 1 / (1 - zipfianTheta)}
	z.grow(max(n, 1))
	return z
}

// Next chooses the index of one of n keys. Adapting the distribution to a larger n costs one exponentiation for each
// added key. So Next puts that off until n has grown by 1 %.
func (z *zipfian) Next(r *rand.Rand, n uint64) uint64 {
	if n > z.n+z.n/100 {
		z.grow(n)
	}
	u := r.Float64()
	uz := u * z.zetan
	switch {
	case uz < 1:
		return 0
	case uz < 1+math.Pow(0.5, zipfianTheta):
		return min(1, n-1)
	}
	rank := uint64(float64(z.n) * math.Pow(z.eta*u-z.eta+1, z.alpha))
	return min(rank, n-1)
}

func (z *zipfian) Clone() Distribution {
	c := *z
	return &c
}

func (z *zipfian) grow(n uint64) {
	for i := z.n + 1; i <= n; i++ {
		z.zetan += math.Pow(1/float64(i), zipfianTheta)
	}
	z.n = n
	zeta2 := 1 + math.Pow(0.5, zipfianTheta)
	z.eta = (1 - math.Pow(2/float64(n), 1-zipfianTheta)) / (1 - zeta2/z.zetan)
}

// latest is a zipfian distribution in which the most recently inserted keys are the most popular.
type latest struct{ *zipfian }

func (l latest) Next(r *rand.Rand, n uint64) uint64 { return n - 1 - l.zipfian.Next(r, n) }

func (l latest) Clone() Distribution {
	c := *l.zipfian
	return latest{&c}
}
