package exit

import "testing"

func TestACommandThatHadAnEffectNeverExitsWithNoEffect(t *testing.T) {
	for _, c := range []struct {
		cause         error
		before, after int
	}{
		{Refusal(errInterrupted), CodeRefused, CodeIncomplete},
		{Misuse(errInterrupted), CodeUsage, CodeIncomplete},
		{Uncertain(errInterrupted), CodeUnknown, CodeUnknown},
	} {
		before, after := CodeOf(t.Context(), AfterEffect(c.cause, false)), CodeOf(t.Context(), AfterEffect(c.cause, true))
		if before != c.before || after != c.after {
			t.Errorf("%T exits with %d, and after an effect with %d", c.cause, before, after)
		}
	}
}
