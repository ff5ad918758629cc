package commands

import (
	"cmp"
	"math"
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// setAlgebra computes the union, intersection or difference of sets. It passes the members of the result to the
// callback in chunks, until the callback returns false.
type setAlgebra func(k *composer, keys [][]byte, emit func(members [][]byte) bool) error

func planSetResult(algebra setAlgebra) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		return p.compose(args[1:], nil, func(k *composer) (collection.Value, error) {
			members, err := algebra.collect(k, args[1:])
			return bulkList(collection.KindSet, members), err
		})
	}
}

func planSetStore(algebra setAlgebra, store collection.Code) planFunc {
	return func(p *Planner, args [][]byte) Reply {
		return p.compose(args[2:], args[1:2], func(k *composer) (collection.Value, error) {
			members, err := algebra.collect(k, args[2:])
			if err != nil {
				return nullValue, err
			}
			return k.replace(args[1], collection.Op{Code: store, Args: members})
		})
	}
}

func planSInterCard(p *Planner, args [][]byte) Reply {
	keys, options, errText := parseNumKeys(args, 1, errNumKeys, "ERR Number of keys can't be greater than number of args")
	limit := int64(0)
	for ; errText == "" && len(options) > 0; options = options[2:] {
		if len(options) < 2 || wire.Lower(options[0]) != "limit" {
			return Fails(ErrSyntax)
		}
		limit, errText = parseAtLeast(options[1], 0, "ERR LIMIT can't be negative")
	}
	if errText != "" {
		return Fails(errText)
	}
	limit = cmp.Or(limit, math.MaxInt64)
	return p.compose(keys, nil, func(k *composer) (collection.Value, error) {
		k.enough = limit
		count := int64(0)
		err := intersectSets(k, keys, func(members [][]byte) bool {
			count += int64(len(members))
			return count < limit
		})
		return intValue(min(count, limit)), err
	})
}

func (algebra setAlgebra) collect(k *composer, keys [][]byte) ([][]byte, error) {
	result := resultList{composer: k}
	err := algebra(k, keys, result.add)
	return result.items, cmp.Or(err, result.err)
}

// intersectSets computes an intersection. Only the smallest set is read completely. Its members are then looked up in
// the other sets.
func intersectSets(k *composer, keys [][]byte, emit func([][]byte) bool) error {
	sets, err := measureSets(k, keys)
	if err != nil {
		return err
	}
	slices.SortStableFunc(sets, func(a, b sizedSet) int { return cmp.Compare(a.size, b.size) })
	return filterSet(k, sets[0], sets[1:], true, emit)
}

// subtractSets computes a difference. Only the first set is read completely. Its members are then looked up in the
// other sets.
func subtractSets(k *composer, keys [][]byte, emit func([][]byte) bool) error {
	sets, err := measureSets(k, keys)
	if err != nil {
		return err
	}
	return filterSet(k, sets[0], sets[1:], false, emit)
}

func uniteSets(k *composer, keys [][]byte, emit func([][]byte) bool) error {
	sets, err := measureSets(k, keys)
	if err != nil {
		return err
	}
	for _, set := range sets {
		if err := k.expect(set.size, resultOverhead); err != nil {
			return err
		}
	}
	seen := map[string]bool{}
	isRepeated := func(member []byte) bool {
		repeated := seen[string(member)]
		seen[string(member)] = true
		return repeated
	}
	for _, set := range sets {
		for members, err := range k.members(set.key, 0) {
			if err != nil || !emit(slices.DeleteFunc(members, isRepeated)) {
				return err
			}
		}
	}
	return nil
}

type sizedSet struct {
	key  []byte
	size int64
}

// measureSets returns the size of each set. It continues after an empty set, because Redis checks the type of every
// key.
//
// Repeated keys are skipped, except for one repetition of the first key. That repetition matters in "SDIFF a a",
// which subtracts a set from itself.
func measureSets(k *composer, keys [][]byte) (sets []sizedSet, err error) {
	seen := map[string]bool{}
	for i, key := range keys {
		if seen[string(key)] {
			continue
		}
		seen[string(key)] = i > 0
		size, err := k.run(key, collection.Op{Code: collection.SCard})
		if err != nil {
			return nil, err
		}
		sets = append(sets, sizedSet{key, size.Int})
	}
	return sets, nil
}

// filterSet passes some members of a set to the callback. If inOthers is true, it passes the members that are in all
// other sets. If false, it passes those that are in no other set.
func filterSet(k *composer, set sizedSet, others []sizedSet, inOthers bool, emit func([][]byte) bool) error {
	for members, err := range k.members(set.key, 0) {
		for i := 0; i < len(others) && len(members) > 0 && err == nil; i++ {
			members, err = filterMembers(k, members, others[i].key, inOthers)
		}
		if err != nil || !emit(members) {
			return err
		}
	}
	return nil
}

func filterMembers(k *composer, members [][]byte, key []byte, inSet bool) (kept [][]byte, err error) {
	defer k.job.ReleaseTo(k.job.Held())
	found, err := k.run(key, collection.Op{Code: collection.SMIsMember, Args: members})
	for i, answer := range found.Items {
		if (answer.Int == 1) == inSet {
			kept = append(kept, members[i])
		}
	}
	return kept, err
}
