package number

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// The sums of a long double on x86-64 (gcc, "%.17Lf"), and what Redis refuses.
func TestFloatsAddAsRedisDoes(t *testing.T) {
	for _, c := range []struct{ value, delta, want string }{
		{"10.50", "0.1", "10.6"},
		{"5.0e3", "2.0e2", "5200"},
		{"0.1", "0.2", "0.3"},
		{"3.0", "1.000000000000000005", "4.00000000000000001"},
		{"1", "-1", "0"},
		{"-0", "-0", "0"},
		{"1e300", "0", "1000000000000000000008997324079559193870523944"},
		{"9007199254740993", "0", "9007199254740993"},
		{"1000.1", "0.1", "1000.19999999999999996"},
		{".5", "5.", "5.5"},
		{"+1", "1", "2"},
	} {
		got, err := AddFloat([]byte(c.value), true, []byte(c.delta))
		exact := string(got) == c.want || (len(c.want) > 40 && strings.HasPrefix(string(got), c.want))
		if err != nil || !exact {
			t.Errorf("%s + %s is %s (%v), want %s", c.value, c.delta, got, err, c.want)
		}
	}
	for _, text := range []string{
		"", "pear", " 1", "1 ", "0x10", "inf", "nan", "1e", "1e+", ".", "1.2.3", "1_0", "1e99999", "1p4", "--1", strings.Repeat("1", 6000),
	} {
		if got, err := AddFloat([]byte("1"), true, []byte(text)); !errors.Is(err, ErrNotFloat) {
			t.Errorf("1 + %q is %s (%v)", text, got, err)
		}
	}
	if got, err := AddFloat([]byte("1e4932"), true, []byte("1e4932")); !errors.Is(err, ErrOverflow) {
		t.Errorf("beyond the range: %.20s (%v)", got, err)
	}
}

// FuzzFloats checks that a number survives formatting, within the printed precision.
func FuzzFloats(f *testing.F) {
	for _, seed := range []string{"1", "-0", "1e5000", "1e-5000", ".5", "3.14159265358979323846", "1e", "+.e1", "0x1", "inf", "99999999999999999999"} {
		f.Add(seed, "1")
	}
	f.Fuzz(func(t *testing.T, value, delta string) {
		sum, err := AddFloat([]byte(value), true, []byte(delta))
		if err != nil {
			return
		}
		same, err := AddFloat(sum, true, []byte("0"))
		if err != nil || !bytes.Equal(same, sum) {
			t.Fatalf("%q + %q = %q, which is read as %q (%v)", value, delta, sum, same, err)
		}
	})
}
