package commands_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

var geoSeeds = flag.Uint64("geo-seeds", 12, "how many random geo indexes to compare with Redis")

// An index has at most six members. Among more, Redis's COUNT puts those at one distance in no certain order.
// Stored distances are only ranked, because their last digit depends on the math library.
func geoGenerator() generator {
	keys := []string{"g1", "g2", "{t}g"}
	return generator{keys, formsOf(`geoadd K PLACE...; geoadd K PLACE... PLACE...; geoadd K PLACE... PLACE...; geoadd K IF... PLACE; geoadd K POINT M
		geoadd K PLACE 1; zadd K SCORE M; zrange K 0 -1 withscores; zrange distances 0 -1
		geopos K; geopos K M...; geohash K M...; geodist K M M; geodist K M M UNIT; geodist K M M m m
		geosearch K FROM BY; geosearch K BY FROM OPTION...; geosearch K FROM FROM BY BY; geosearch K BY OPTION...; geosearch K FROM OPTION...
		geosearchstore K K FROM BY; geosearchstore K K FROM BY OPTION; geosearchstore distances K FROM BY storedist
		georadius K POINT SIZE UNIT OPTION...; georadius K POINT SIZE UNIT STORE; georadius_ro K POINT SIZE UNIT OPTION
		georadiusbymember K M SIZE UNIT OPTION...; georadiusbymember K M SIZE UNIT STORE STORE; georadiusbymember_ro K M SIZE UNIT OPTION`,
		map[string][]string{
			"K": keys, "M": {"a", "b", "c", "store", "10", "''"}, "PLACE": {"VALID M"}, "IF": {"nx", "XX", "ch", "gt"},
			"VALID": {"13.36 38.11", "15.08 37.5", "0 0", "180 10", "-180 11", "179.99 10.3", "20 85.05112878", "-160 85", "7 -85.05112878"},
			"POINT": append(slices.Repeat([]string{"VALID"}, 20), "181 0", "0 -90", "x 0", "inf -inf"),
			"SCORE": {"0", "1.5", "-7", "9000000000000000"},
			"SIZE":  {"0", "-0", "1", "200", "200", "1500", "1500", "9000", "9000", "50000", "50000", "inf", "-1", "x"},
			"UNIT":  {"m", "km", "km", "km", "KM", "KM", "mi", "mi", "ft", "yd"},
			"FROM":  {"frommember M", "FROMLONLAT POINT"}, "BY": {"byradius SIZE UNIT", "BYBOX SIZE SIZE UNIT"},
			"STORE": {"store K", "STOREDIST distances"}, "N": {"1", "2", "2", "9223372036854775807", "0", "x"},
			"OPTION": {"withdist", "WITHHASH", "withcoord", "asc", "DESC", "count N", "count N any", "any", "STORE"},
		})}
}

func TestGeoSearchesMatchRedisAtThePolesAndTheDateLine(t *testing.T) {
	theirs, ours := redistest.Dial(t, redistest.Redis70(t)), resptest.Dial(t, resptest.NewStore(), resptest.InShop)
	regions := [][2]float64{{180, 0}, {180, 85}, {30, 85}, {-100, -85}, {0, 0}, {-180, -67}}
	found := 0
	for seed := range *geoSeeds {
		r := rand.New(rand.NewPCG(seed, 0))
		region, degrees := regions[seed%uint64(len(regions))], math.Pow(10, 4.5*r.Float64()-2)
		point := func() string {
			for {
				if latitude := region[1] + degrees*r.NormFloat64(); math.Abs(latitude) < 85.05112878 {
					return fmt.Sprint(math.Remainder(region[0]+degrees*r.NormFloat64(), 360), " ", latitude)
				}
			}
		}
		size := func() float64 { return 200 * degrees * r.Float64() * r.Float64() }
		var steps []redistest.Step
		add := func(form string, args ...any) {
			steps = append(steps, redistest.Step{Args: strings.Fields(fmt.Sprintf(form, args...))})
		}
		add("del g")
		for member := range 100 {
			add("geoadd g %s member%d", point(), member)
		}
		for member := range 15 {
			add("geosearch g fromlonlat %s byradius %v km withdist withcoord withhash", point(), size())
			add("geosearch g fromlonlat %s bybox %v %v km", point(), size(), size())
			add("georadius g %s %v km count 5", point(), size())
			add("georadiusbymember g member%d %v mi count 5 any desc", member, size())
			add("geohash g member%d", member)
		}
		found += strings.Count(strings.Join(redistest.Run(t, theirs, ours, steps), ""), "member")
	}
	if found < 100*int(*geoSeeds) {
		t.Errorf("the searches have found only %d members", found)
	}
}

func TestAGeoSearchReadsAllPagesOfItsAreaAndLittleElse(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		store := resptest.NewStore()
		var received atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
			response := store.Do(r)
			received.Add(int64(response.SizeVT()))
			return response
		}), nil)
		var places strings.Builder
		for i := range 10_000 {
			fmt.Fprintf(&places, " %v 40 m%d", 10+float64(i)/1000, i)
		}
		resptest.Exchange(t, c, "geoadd g"+places.String(), ":10000")
		resptest.Exchange(t, c, "georadius g 15.0001 40 100 m asc", "*3 m5000 m5001 m4999")
		if n := received.Load(); n > 20<<10 {
			t.Errorf("a small search has read %d bytes", n)
		}
		const all = "georadius g 15.0001 40 2000 km "
		resptest.Exchange(t, c, all+"count 3; "+all+"count 2 desc; "+all+"store copy; "+all+"count 3000 any store copy",
			"*3 m5000 m5001 m4999 *2 m0 m1 :10000 :3000")
		resptest.Exchange(t, c, all+"count 3 storedist km; zrangebyscore km 0.07 0.08", ":3 *1 m5001")
	})
}

func TestGeoSearchesAndMSETEXNeedTheRightsForEachKey(t *testing.T) {
	m := resptest.NewStore()
	resptest.Exchange(t, resptest.Dial(t, m, nil), "geoadd in 1 1 a; geoadd out 1 1 a", ":1 :1")
	c := resptest.Dial(t, m, func(c *resp.Config) {
		c.Guard = resptest.GuardWith(&pdpb.Grant{Prefix: []byte("in"), Write: true}, &pdpb.Grant{Prefix: []byte("out"), Read: true})
	})
	resptest.Exchange(t, c, "georadius out 1 1 1 km; georadius out 1 1 1 km store in; geoadd in 2 2 b; msetex 1 in2 v ex 100", "*1 a :1 :1 :1")
	for _, denied := range []string{
		"georadius out 1 1 1 km store in storedist out", "georadius in 1 1 1 km store in", "geosearchstore out out frommember a byradius 1 m",
		"geosearchstore in in frommember a byradius 1 m", "msetex 2 in v out v", "msetex 1 in v xx", "lcs out2 in2",
	} {
		resptest.Exchange(t, c, denied+"; "+resptest.CallArgs+denied+"; multi; "+denied+"; exec", "-NOPERM -NOPERM +OK -NOPERM -EXECABORT")
	}
	resptest.Exchange(t, c, "command getkeys georadiusbymember g store 1 m store a storedist store; command getkeys msetex 2 a 1 b 2 nx",
		"*2 g store *2 a b")
}

func TestAShortStoredDistanceHasTheDigitsOfRedis(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the last digit depends on the processor")
	}
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "geoadd g 2.1909389952632 41.433791470673 a; georadius g 2.191 41.433 1000 m storedist d; zscore d a",
		":1 :1 88.05060698409301")
}
