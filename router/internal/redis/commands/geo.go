package commands

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/geo"
)

// geoCommands returns the GEO commands. They work on ordinary sorted sets, whose scores encode positions.
func geoCommands() []Row {
	const (
		perMember = "O(log N) for each member"
		search    = "O(log N + M log M) for M members in and around the area"
	)
	row := rowsOf("geo")
	return []Row{
		row("geoadd", -5, "write denyoom", "3.2.0", perMember, "Add members to a geo index, or move them", planGeoAdd),
		row("geopos", -2, "readonly", "3.2.0", perMember, "Get the longitude and latitude of members", planPositions(writePosition, (*wire.Writer).NullArray)),
		row("geohash", -2, "readonly", "3.2.0", perMember, "Get the geohashes of members", planPositions(writeGeohash, (*wire.Writer).Null)),
		row("geodist", -4, "readonly", "3.2.0", "O(log N)", "Get the distance between two members", planGeoDist),

		row("geosearch", -7, "readonly", "6.2.0", search, "Get the members in a circle or box", geoSyntax{}.plan),
		row("geosearchstore", -8, "write denyoom", "6.2.0", search, "Store the members in a circle or box", geoSyntax{stores: true}.plan).on(twoKeys),
		row("georadius", -6, "write denyoom", "3.2.0", search, "Get or store the members around a position", geoSyntax{fromPosition, true}.plan).
			on(keyAndGeoStore(6)),
		row("georadius_ro", -6, "readonly", "3.2.10", search, "Get the members around a position", geoSyntax{center: fromPosition}.plan),
		row("georadiusbymember", -5, "write denyoom", "3.2.0", search, "Get or store the members around a member", geoSyntax{fromMember, true}.plan).
			on(keyAndGeoStore(5)),
		row("georadiusbymember_ro", -5, "readonly", "3.2.10", search, "Get the members around a member", geoSyntax{center: fromMember}.plan),
	}
}

func planGeoAdd(p *Planner, args [][]byte) Reply {
	const allowed = collection.ZIfAbsent | collection.ZIfPresent | collection.ZCountChanged
	op, triples := collection.Op{Code: collection.ZAdd}, args[2:]
	for ; len(triples) > 0; triples = triples[1:] {
		flag := zaddFlags[wire.Lower(triples[0])] & allowed
		if flag == 0 {
			break
		}
		op.Flags |= flag
	}
	if len(triples) == 0 || len(triples)%3 != 0 || (op.Has(collection.ZIfAbsent) && op.Has(collection.ZIfPresent)) {
		return Fails(ErrSyntax)
	}
	op.Ints, op.Args = make([]int64, 0, len(triples)/3), make([][]byte, 0, len(triples)/3)
	for triple := range slices.Chunk(triples, 3) {
		where, errText := parsePosition(triple)
		if errText != "" {
			return Fails(errText)
		}
		op.Ints = append(op.Ints, collection.FromFloat(where.Score()))
		op.Args = append(op.Args, triple[2])
	}
	return p.op(args[1], op)
}

// planPositions plans GEOPOS or GEOHASH. "found" writes the reply for a member that exists, and "missing" for one
// that does not.
func planPositions(found func(*wire.Writer, geo.Position), missing func(*wire.Writer)) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		if len(args) == 2 {
			// Without members, the reply is an empty array. Run ZCARD anyway, so that a key of another type gets
			// WRONGTYPE.
			p.op(args[1], collection.Op{Code: collection.ZCard})
			return onOp(func(w *wire.Writer, _ collection.Value) { w.Array(0) })
		}
		p.op(args[1], collection.Op{Code: collection.ZMScore, Args: args[2:]})
		return onEncoded(func(w *wire.Writer, r collection.Reply) {
			list, scores := r.Next()
			w.Array(list.Len)
			for range list.Len {
				var score collection.Value
				if score, scores = scores.Next(); score.IsNull() {
					missing(w)
					continue
				}
				found(w, geo.PositionOf(score.Float))
			}
		})
	}
}

func planGeoDist(p *Planner, args [][]byte) Reply {
	unitMeters, errText := 1.0, ""
	switch {
	case len(args) > 5:
		errText = ErrSyntax
	case len(args) == 5:
		unitMeters, errText = parseUnit(args[4])
	}
	if errText != "" {
		return Fails(errText)
	}
	p.op(args[1], collection.Op{Code: collection.ZMScore, Args: args[2:4]})
	return onOp(func(w *wire.Writer, scores collection.Value) {
		from, to := scores.Items[0], scores.Items[1]
		if from.IsNull() || to.IsNull() {
			w.Null()
			return
		}
		writeDistance(w, geo.PositionOf(from.Float).MetersTo(geo.PositionOf(to.Float))/unitMeters)
	})
}

// parsePosition parses the first two arguments as longitude and latitude.
func parsePosition(args [][]byte) (p geo.Position, errText string) {
	longitude, ok1 := parseFloat(args[0])
	latitude, ok2 := parseFloat(args[1])
	switch {
	case !ok1 || !ok2:
		return p, errNotFloat
	case math.Abs(longitude) > geo.MaxLongitude || math.Abs(latitude) > geo.MaxLatitude:
		pair := strings.NewReplacer("+Inf", "inf", "-Inf", "-inf").Replace(fmt.Sprintf("%f,%f", longitude, latitude))
		return p, "ERR invalid longitude,latitude pair " + pair
	}
	return geo.Position{Longitude: longitude, Latitude: latitude}, ""
}

var metersPerUnit = map[string]float64{"m": 1, "km": 1000, "ft": 0.3048, "mi": 1609.34}

func parseUnit(arg []byte) (meters float64, errText string) {
	meters, ok := metersPerUnit[wire.Lower(arg)]
	if !ok {
		return 0, "ERR unsupported unit provided. please use M, KM, FT, MI"
	}
	return meters, ""
}

// writePosition writes a longitude and a latitude to the reply. Each has up to 17 decimal places, as in Redis 7 and
// Valkey.
func writePosition(w *wire.Writer, p geo.Position) {
	var space [32]byte
	w.Array(2)
	for _, degrees := range []float64{p.Longitude, p.Latitude} {
		text := strconv.AppendFloat(space[:0], degrees, 'f', 17, 64)
		w.Double(bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte(".")))
	}
}

func writeGeohash(w *wire.Writer, p geo.Position) { w.Bulk(p.Geohash()) }

func writeDistance(w *wire.Writer, distance float64) {
	w.Text(strconv.FormatFloat(distance, 'f', 4, 64))
}
