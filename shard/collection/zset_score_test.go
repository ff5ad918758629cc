package collection

import (
	"math"
	"testing"

	"pgregory.net/rapid"
)

// The texts are those of redis-server 7.2. Version 7.0 writes 17 digits.
func TestScoresAreWrittenAsInRedis(t *testing.T) {
	for arg, want := range map[string]string{
		"1": "1", "-0": "-0", "0e-999": "0", "0.1": "0.1", "-2.50": "-2.5", ".5": "0.5", "5.": "5", "+3": "3",
		"1e17": "100000000000000000", "4e18": "4000000000000000000", "5e18": "5e+18", "1e100": "1e+100",
		"9223372036854775807": "9223372036854776000", "1.2345678901e19": "1.2345678901e+19",
		"123456789012345678901": "123456789012345680000", "1234567.125": "1234567.125",
		"1e-6": "0.000001", "1e-7": "1e-7", "-1.5e-7": "-1.5e-7", "0.000123456": "1.23456e-4",
		"0.00123456789012345": "0.00123456789012345", "12345.1234567": "1.23451234567e+4",
		"1700000000.123456": "1700000000.123456", "1e-320": "1e-320",
		"0x10": "16", "0x1p-2": "0.25", "+inf": "inf", "-Infinity": "-inf",
	} {
		score, ok := ParseScore([]byte(arg))
		if got := string(AppendScore(nil, score)); !ok || got != want {
			t.Errorf("%s is written as %s (valid: %v), want %s", arg, got, ok, want)
		}
	}
}

func TestInvalidScoresAreRefused(t *testing.T) {
	for _, arg := range []string{"", " 1", "1 ", "x", "0x", "nan", "1_0", "1e", "1e400", "1e-400", "0xep-2000", "(1", "1\x00"} {
		if score, ok := ParseScore([]byte(arg)); ok {
			t.Errorf("%q is read as %v", arg, score)
		}
	}
}

func TestAScoreSurvivesItsText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		score := math.Float64frombits(rapid.Uint64().Draw(t, "bits"))
		text := AppendScore(nil, score)
		if got, ok := ParseScore(text); ok == math.IsNaN(score) || (ok && got != score) {
			t.Fatalf("%v is written as %s, which is read as %v (valid: %v)", score, text, got, ok)
		}
	})
}
