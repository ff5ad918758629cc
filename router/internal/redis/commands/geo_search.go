package commands

import (
	"cmp"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/geo"
)

// plan makes a search one read of a store if it can (C35). Otherwise a job reads the area in pages.
func (s geoSyntax) plan(p *Planner, args [][]byte) Reply {
	q := s.parse(args)
	if q.store != nil {
		return p.compose([][]byte{q.key}, q.store, q.storeMatches)
	}
	if p.Alone && q.badOptions == "" && q.badRadius == "" {
		p.op(q.key, collection.GeoSearchOp(q.Query, q.members))
	} else {
		p.compose([][]byte{q.key}, nil, q.listMatches)
	}
	return onEncoded(q.reply)
}

func (q *geoQuery) storeMatches(k *composer) (collection.Value, error) {
	matches, err := q.search(k)
	if err != nil {
		return nullValue, err
	}
	members := make([]scoredMember, len(matches))
	for i, m := range matches {
		members[i] = scoredMember{m.Member, m.Score}
		if q.storeDist {
			members[i].score = m.Meters / q.unitMeters
		}
	}
	return k.storeScored(q.store[0], collection.ZRangeStore, members)
}

// listMatches returns the same reply as [collection.ZGeoSearch].
func (q *geoQuery) listMatches(k *composer) (collection.Value, error) {
	matches, err := q.search(k)
	if err == nil {
		err = k.hold(3 * len(matches) * decodedValueBytes)
	}
	if err != nil {
		return nullValue, err
	}
	items := make([]collection.Value, 0, 3*len(matches))
	for _, m := range matches {
		items = append(items, bulkValue(m.Member), doubleValue(m.Score), doubleValue(m.Meters))
	}
	return listValue(collection.KindArray, items...), nil
}

// reply writes the matches of a search. The WITH options decide what is written besides the member.
func (q *geoQuery) reply(w *wire.Writer, r collection.Reply) {
	list, items := r.Next()
	w.Array(list.Len / 3)
	for range list.Len / 3 {
		var member, score, distance collection.Value
		member, items = items.Next()
		score, items = items.Next()
		distance, items = items.Next()
		if details := q.details(); details > 0 {
			w.Array(1 + details)
		}
		w.Bulk(member.Bytes)
		if q.withDist {
			writeDistance(w, distance.Float/q.unitMeters)
		}
		if q.withHash {
			w.Int(int64(score.Float))
		}
		if q.withCoord {
			writePosition(w, geo.PositionOf(score.Float))
		}
	}
}

// search returns the matches in the order of the reply.
func (q *geoQuery) search(k *composer) ([]geo.Match, error) {
	area, exists, err := q.locate(k)
	if err != nil || !exists {
		return nil, err
	}
	s, held := geo.Search{Query: q.Query}, k.job.Held()
	s.Area = area
	for _, cell := range area.Cells() {
		for offset, more := 0, true; more && !s.Done(); offset += geoPageMembers {
			page, err := q.readPage(k, cell, offset)
			if err != nil {
				return nil, err
			}
			for _, m := range page {
				s.Add(m.member, m.score)
			}
			more = len(page) == geoPageMembers
			k.job.ReleaseTo(held)
			if err := k.hold(s.Bytes() + s.Bytes()/2); err != nil { // the slice of matches grows by copying
				return nil, err
			}
		}
	}
	return s.Matches(), nil
}

// locate returns the area of the search. If the center is given as a member, locate looks up the member's position.
// It reports errors in the same order as Redis.
func (q *geoQuery) locate(k *composer) (area geo.Area, exists bool, err error) {
	size, err := k.run(q.key, collection.Op{Code: collection.ZCard})
	if err != nil {
		return area, false, err
	}
	area, exists = q.Area, size.Int > 0
	errText := q.badOptions
	if exists {
		for _, member := range q.members {
			score, err := k.run(q.key, collection.Op{Code: collection.ZScore, Args: [][]byte{member}})
			if err != nil {
				return area, false, err
			}
			if score.IsNull() {
				return area, false, commandError(collection.NoCenterText)
			}
			area.Center = geo.PositionOf(score.Float)
		}
		errText = cmp.Or(q.badRadius, errText)
	}
	if errText != "" {
		return area, false, commandError(errText)
	}
	return area, exists, nil
}

func (q *geoQuery) readPage(k *composer, cell geo.Cell, offset int) ([]scoredMember, error) {
	from, to := cell.Scores()
	pairs, err := k.run(q.key, collection.Op{
		Code: collection.ZRange, Flags: collection.ZByScore | collection.ZMaxOpen | collection.ZWithScores,
		Ints: []int64{collection.FromFloat(from), collection.FromFloat(to), int64(offset), geoPageMembers},
	})
	return scoredMembersOf(pairs), err
}
