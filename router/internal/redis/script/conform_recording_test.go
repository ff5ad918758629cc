package script_test

import (
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"strconv"
	"strings"
	"testing"
)

var record = flag.Bool("record", false, "write the replies of the redis-server in PATH into "+recording)

// recording has what Redis 7.0 answers to the scripts of same.txt, and to the commands that they call when they run
// here. Each line has the checksum of a command, and its reply.
const recording = "testdata/same.replies"

func checksum(proto int, args []string) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fmt.Appendf(nil, "%d %q", proto, args)))
}

// recordedRedis expects the commands in the order of the recording.
func recordedRedis(t *testing.T) server {
	file, err := os.ReadFile(recording)
	if err != nil {
		t.Fatal(err)
	}
	rest := string(file)
	return func(proto int, args ...string) string {
		var line string
		line, rest, _ = strings.Cut(rest, "\n")
		reply, err := strconv.Unquote(strings.TrimPrefix(line, checksum(proto, args)+" "))
		if err != nil {
			t.Fatalf("RESP%d: Redis did not get %q at this point. If same.txt has changed, run: go test -run Recording -record", proto, args)
		}
		return reply
	}
}

func TestTheRecordingHasTheRepliesOfRedis(t *testing.T) {
	redis := realRedis(t)
	var replies []byte
	compareListedScripts(t, func(proto int, args ...string) string {
		reply := redis(proto, args...)
		replies = fmt.Appendf(replies, "%s %+q\n", checksum(proto, args), reply)
		return reply
	})
	if *record {
		if err := os.WriteFile(recording, replies, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if saved, err := os.ReadFile(recording); err != nil || string(saved) != string(replies) {
		t.Errorf("%s is not what Redis answers: run this test with -record (%v)", recording, err)
	}
}
