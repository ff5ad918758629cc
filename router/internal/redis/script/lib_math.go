package script

import (
	"fmt"
	"math"
	"math/bits"

	lua "github.com/yuin/gopher-lua"
)

func mathLibrary() *lua.LTable {
	all := functions{
		"frexp": func(c call) int {
			fraction, exponent := math.Frexp(c.number(1))
			return c.results(lua.LNumber(fraction), lua.LNumber(exponent))
		},
		"modf": func(c call) int {
			whole, fraction := math.Modf(c.number(1))
			if math.IsInf(whole, 0) {
				fraction = math.Copysign(0, whole)
			}
			return c.results(lua.LNumber(whole), lua.LNumber(fraction))
		},
		"ldexp":      func(c call) int { return c.results(lua.LNumber(math.Ldexp(c.number(1), c.integer(2)))) },
		"max":        extreme(func(a, b float64) bool { return a > b }),
		"min":        extreme(func(a, b float64) bool { return a < b }),
		"random":     mathRandom,
		"randomseed": func(c call) int { c.seed = uint64(uint32(c.integer(1)))<<16 | 0x330e; return 0 },
	}
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt, "exp": math.Exp, "log": math.Log, "log10": log10,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"deg": func(x float64) float64 { return x / (math.Pi / 180) },
		"rad": func(x float64) float64 { return x * (math.Pi / 180) },
	} {
		all[name] = func(c call) int { return c.results(lua.LNumber(f(c.number(1)))) }
	}
	for name, f := range map[string]func(a, b float64) float64{"atan2": math.Atan2, "fmod": math.Mod, "mod": math.Mod, "pow": math.Pow} {
		all[name] = func(c call) int { return c.results(lua.LNumber(f(c.number(1), c.number(2)))) }
	}
	t := library(all)
	t.RawSetString("pi", lua.LNumber(math.Pi))
	t.RawSetString("huge", lua.LNumber(math.Inf(1)))
	return t
}

// log10 is exact for powers of ten, which math.Log10 is not.
func log10(x float64) float64 {
	y := math.Log10(x)
	if whole := math.Round(y); finite(y) && math.Pow10(int(whole)) == x {
		return whole
	}
	return y
}

func extreme(beats func(a, b float64) bool) func(call) int {
	return func(c call) int {
		best := c.number(1)
		for i := 2; i <= c.GetTop(); i++ {
			if n := c.number(i); beats(n, best) {
				best = n
			}
		}
		return c.results(lua.LNumber(best))
	}
}

// mathRandom is POSIX lrand48, so that a seed gives the same numbers as in Redis.
func mathRandom(c call) int {
	c.seed = (c.seed*0x5deece66d + 11) % (1 << 48)
	r := float64(c.seed>>17%math.MaxInt32) / math.MaxInt32
	low, top := 1, c.GetTop()
	switch top {
	case 0:
		return c.results(lua.LNumber(r))
	case 1:
	case 2:
		low = c.integer(1)
	default:
		c.fail("wrong number of arguments")
	}
	high := c.integer(top)
	c.require(low <= high, top, "interval is empty")
	return c.results(lua.LNumber(math.Floor(r*float64(high-low+1)) + float64(low)))
}

func bitLibrary() *lua.LTable {
	unary := func(f func(uint32) uint32) func(call) int {
		return func(c call) int { return c.results(lua.LNumber(int32(f(c.bits(1))))) }
	}
	shift := func(f func(uint32, int) uint32) func(call) int {
		return func(c call) int { return c.results(lua.LNumber(int32(f(c.bits(1), int(c.bits(2)%32))))) }
	}
	fold := func(f func(a, b uint32) uint32) func(call) int {
		return func(c call) int {
			x := c.bits(1)
			for i := c.GetTop(); i > 1; i-- {
				x = f(x, c.bits(i))
			}
			return c.results(lua.LNumber(int32(x)))
		}
	}
	return library(functions{
		"tobit":   unary(func(x uint32) uint32 { return x }),
		"bnot":    unary(func(x uint32) uint32 { return ^x }),
		"bswap":   unary(bits.ReverseBytes32),
		"band":    fold(func(a, b uint32) uint32 { return a & b }),
		"bor":     fold(func(a, b uint32) uint32 { return a | b }),
		"bxor":    fold(func(a, b uint32) uint32 { return a ^ b }),
		"lshift":  shift(func(x uint32, n int) uint32 { return x << n }),
		"rshift":  shift(func(x uint32, n int) uint32 { return x >> n }),
		"arshift": shift(func(x uint32, n int) uint32 { return uint32(int32(x) >> n) }),
		"rol":     shift(bits.RotateLeft32),
		"ror":     shift(func(x uint32, n int) uint32 { return bits.RotateLeft32(x, -n) }),
		"tohex":   bitToHex,
	})
}

// bits rounds a Lua argument to a 32-bit integer. It adds 3<<51, because a float64 of that magnitude has no fraction,
// and holds the rounded integer in its lowest bits.
func (c call) bits(arg int) uint32 { return uint32(math.Float64bits(c.number(arg) + 3<<51)) }

func bitToHex(c call) int {
	x := c.bits(1)
	format := "%08x"
	digits := 8
	if c.GetTop() > 1 {
		digits = int(int32(c.bits(2)))
	}
	if digits < 0 {
		format, digits = "%08X", -digits
	}
	return c.results(c.substring(fmt.Sprintf(format, x)[8-min(digits, 8):]))
}
