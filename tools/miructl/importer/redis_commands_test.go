package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestTheAbsentCommandsThatClientsHaveCalledAreNamed(t *testing.T) {
	s := startRedis(t)
	s.fillCollections()
	take(t, NewRedis(s.plain, Database{}), "") // an earlier import
	for command := range strings.SplitSeq("swapdb 5 6;swapdb 5 6;client pause 0;client id;replconf listening-port 1;replicaof no one", ";") {
		s.do(argsOf(command)...)
	}
	s.admin.Do(t.Context(), "migrate") // the server rejects this
	want := []AbsentCommand{{"SWAPDB", 2}, {"CLIENT PAUSE", 1}}
	if got := take(t, NewRedis(s.plain, Database{}), ""); !slices.Equal(got.AbsentCommands, want) || len(got.warnings) > 0 {
		t.Errorf("%v, %q", got.AbsentCommands, got.warnings)
	}
}

func TestTheCommandStatisticsOfOtherServersAreUnderstood(t *testing.T) {
	got := absentCommands(callsOf(map[string]string{
		"cmdstat_client": "calls=3,usec=1", "cmdstat_cluster|slots": "calls=1", "cmdstat_JSON.SET": "calls=7,usec=1", "cmdstat_HGET": "calls=1",
	}))
	if fmt.Sprint(got) != "[{JSON.SET 7}]" {
		t.Error(got)
	}
}
