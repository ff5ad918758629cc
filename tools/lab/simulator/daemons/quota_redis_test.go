package daemons

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

const amplifiedBytes = 200_000

// amplifiers returns short commands, each of which stores amplifiedBytes in the key "new".
func amplifiers(c *redistest.Conn) map[string][][]string {
	size, text := fmt.Sprint(amplifiedBytes), strings.Repeat("v", amplifiedBytes)
	c.Do("SET", "text", text)
	c.Do("SADD", "set", text[:amplifiedBytes/2]+"a", text[:amplifiedBytes/2]+"b")
	_, dump, _ := strings.Cut(strings.TrimSuffix(c.Do("DUMP", "text"), "\r\n"), "\r\n")
	return map[string][][]string{
		"COPY":                 {{"COPY", "text", "new"}},
		"SETRANGE":             {{"SETRANGE", "new", size, "x"}},
		"SETRANGE and RENAME":  {{"SETRANGE", "draft", size, "x"}, {"RENAME", "draft", "new"}},
		"SETBIT":               {{"SETBIT", "new", fmt.Sprint(8 * amplifiedBytes), "1"}},
		"BITOP":                {{"BITOP", "NOT", "new", "text"}},
		"SUNIONSTORE":          {{"SUNIONSTORE", "new", "set"}},
		"RESTORE":              {{"RESTORE", "new", "0", dump}},
		"a script's own value": {{"EVAL", "return redis.call('set', KEYS[1], ('v'):rep(ARGV[1]))", "1", "new", size}},
		"SETRANGE in a script": {{"EVAL", "return redis.call('setrange', KEYS[1], ARGV[1], 'x')", "1", "new", size}},
	}
}

// amplify runs commands for another key, and waits out a rate. It returns false at a full quota.
func (s *etcdScene) amplify(c *redistest.Conn, commands [][]string, key string) bool {
	for _, command := range commands {
		args := slices.Clone(command)
		if i := slices.Index(args, "new"); i >= 0 {
			args[i] = key
		}
		answer := c.Do(args...)
		for ; strings.HasPrefix(answer, "-TRYAGAIN"); answer = c.Do(args...) {
			time.Sleep(100 * time.Millisecond) // in virtual time
		}
		if strings.HasPrefix(answer, "-OOM") {
			return false
		} else if answer[0] == '-' {
			s.t.Fatalf("%s gets %s", args[0], answer)
		}
	}
	return true
}

func TestRedisWritesAreChargedByWhatTheyStore(t *testing.T) {
	withEtcd(t, 1, func(s *etcdScene) {
		c := s.dialRedis(s.routers[0])
		for name := range amplifiers(c) {
			s.setQuota(fmt.Sprint("--cluster --bytes 0 --storage ", 16*amplifiedBytes))
			for i := range 64 {
				c.Do("DEL", fmt.Sprint("k", i), fmt.Sprint("r", i), "draft")
			}
			time.Sleep(time.Minute) // in virtual time, until the usage has been measured
			commands, stored := amplifiers(c)[name], 2
			for stored < 64 && s.amplify(c, commands, fmt.Sprint("k", stored)) {
				stored++
			}
			if stored < 12 || stored > 16+16/8+1 {
				t.Errorf("%s: a quota of 16 values holds %d", name, stored)
			}
			s.setQuota(fmt.Sprint("--cluster --storage 0 --bytes ", amplifiedBytes))
			began := time.Now()
			for i := range 8 {
				s.amplify(c, commands, fmt.Sprint("r", i))
			}
			if took := time.Since(began); took < 5*time.Second {
				t.Errorf("%s: eight seconds' worth take %v", name, took)
			}
		}
	})
}
