package s3

import (
	"context"
	"slices"
	"strings"
)

// Sizes lists only the objects that begin like all the given names. It needs no right to read them.
func (p *Prefix) Sizes(ctx context.Context, names ...string) (map[string]int64, error) {
	sizes := map[string]int64{}
	if len(names) == 0 {
		return sizes, nil
	}
	common, last := slices.Min(names), slices.Max(names)
	for !strings.HasPrefix(last, common) {
		common = common[:len(common)-1]
	}
	narrow := *p
	narrow.prefix += common
	listed, err := narrow.List(ctx, func(string) bool { return true })
	for _, name := range names {
		if size, found := listed[name[len(common):]]; found {
			sizes[name] = size
		}
	}
	return sizes, err
}
