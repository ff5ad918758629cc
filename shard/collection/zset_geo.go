package collection

import (
	"cmp"
	"math"

	"github.com/miruvor/miruvor/shard/collection/geo"
)

// ZGeoSearch is the code of [GeoSearchOp].
const ZGeoSearch Code = 159

const (
	geoBox uint32 = 1 << iota
	geoAny
)

// NoCenterText is Redis's error for a search around a member that does not exist.
const NoCenterText = "ERR could not decode requested zset member"

// GeoSearchOp returns the op that searches a geo index. All given members must exist, and the last one replaces the
// query's center. The reply is a flat array with the member, the score and the distance in meters of each match.
func GeoSearchOp(q geo.Query, centers [][]byte) Op {
	a := q.Area
	op := Op{Code: ZGeoSearch, Args: centers, Ints: []int64{
		FromFloat(a.Center.Longitude), FromFloat(a.Center.Latitude), FromFloat(a.HalfWidth), FromFloat(a.HalfHeight), int64(q.Order), q.Count,
	}}
	if a.IsBox {
		op.Flags |= geoBox
	}
	if q.TakesAny {
		op.Flags |= geoAny
	}
	return op
}

func geoQueryOf(op *Op) geo.Query {
	center := geo.Position{Longitude: op.Float(0), Latitude: op.Float(1)}
	return geo.Query{
		Area:  geo.Area{Center: center, IsBox: op.Has(geoBox), HalfWidth: op.Float(2), HalfHeight: op.Float(3)},
		Order: cmp.Compare(op.Int(4), 0), Count: op.Int(5), TakesAny: op.Has(geoAny),
	}
}

func validGeoSearch(op *Op) error {
	q := geoQueryOf(op)
	onMap := math.Abs(q.Area.Center.Longitude) <= geo.MaxLongitude && math.Abs(q.Area.Center.Latitude) <= geo.MaxLatitude
	if onMap && q.Area.HalfWidth >= 0 && q.Area.HalfHeight >= 0 && q.Count >= 0 {
		return nil
	}
	return invalid("the area or the count of a geo search is out of range")
}

func zsetGeoSearch(c *call, op *Op) error {
	z, s := c.zset(), geo.Search{Query: geoQueryOf(op)}
	for _, member := range op.Args {
		score, found := z.score(member)
		if !found && c.exists {
			return failed(NoCenterText)
		}
		s.Area.Center = geo.PositionOf(score)
	}
	for _, cell := range s.Area.Cells() {
		from, to := cell.Scores()
		for member, score := range z.members(ranks{z.belowScore(from, false), z.belowScore(to, false)}, false) {
			if s.Done() {
				break
			}
			s.Add(member, score)
			c.reply.expect(s.Bytes())
		}
	}
	c.reply.Begin(KindArray)
	for _, m := range s.Matches() {
		c.reply.Bulk(m.Member)
		c.reply.Double(m.Score)
		c.reply.Double(m.Meters)
	}
	c.reply.End()
	return nil
}
