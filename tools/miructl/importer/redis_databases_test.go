package importer

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
)

func TestEveryDatabaseKeepsItsNumber(t *testing.T) {
	s := startRedis(t)
	s.do("set", "k", "three")
	s.do("set", strings.Repeat("k", command.MaxKey), "fits only without a prefix")
	s.do("swapdb", 0, 3)
	s.do("mset", "k", "zero", "__db:1__:k", "reserved")
	has := func() bool { return true }
	shop := keyspace.Namespace{Name: "shop"}
	for _, c := range []struct {
		database Database
		keys     string
		omitted  map[string]int64
	}{
		{Database{HasDatabases: has}, "__db:3__:k k", map[string]int64{"key with a prefix that the root reserves": 1, "key over 4 KiB in database 3": 1}},
		{
			Database{HasDatabases: has, Into: shop.Database(0)},
			"{__ns:shop__}0:__db:1__:k {__ns:shop__}0:k {__ns:shop__}3:k",
			map[string]int64{"key over 4 KiB in database 3": 1},
		},
		{Database{HasDatabases: has, Chosen: true, Number: 3, Into: shop.Database(5)}, "{__ns:shop__}5:k", map[string]int64{"key over 4 KiB": 1}},
	} {
		got := take(t, NewRedis(s.plain, c.database), "")
		got.expectOmitted(t, c.omitted)
		if keys := strings.Join(slices.Sorted(maps.Keys(got.keys)), " "); keys != c.keys {
			t.Errorf("%+v gives %s", c.database, keys)
		}
	}
	if got := take(t, NewRedis(s.plain, Database{Chosen: true, Number: 9}), ""); got.Keys > 0 || !slices.Equal(got.Ignored, []int{0, 3}) {
		t.Errorf("an empty database gives %+v", got.Summary)
	}
}
