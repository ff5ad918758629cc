package resp_test

import "testing"

func TestMemoryUsageCountsTheKeyAndItsElements(t *testing.T) {
	c := dialNew(t, newFakeStore(), nil)
	exchange(t, c, "memory usage none; set s abcd; memory usage s; hset h ab cde f g; memory usage h samples 0; "+
		"sadd set ab; memory usage set; zadd z 10 abc; memory usage z", "$-1 +OK :5 :2 :8 :1 :5 :1 :6")

	push := []string{"rpush", "l"}
	for range 1000 { // more than the sample
		push = append(push, "0123456789")
	}
	c.Do(push...)
	if got := c.Do("eval", "return redis.call('memory', 'usage', 'l')", "0"); got != ":10001\r\n" {
		t.Errorf("a script gets %q for a list of 10,000 bytes", got)
	}
	exchange(t, c, "memory usage l samples; memory usage l samples x; memory usage l samples -1; memory usage l other 1", "-ERR -ERR -ERR -ERR")
}
