package scripts

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Limiter measures only the cost of the rate limiter on many keys. One router and Redis take turns.
func Limiter(ctx context.Context, c Config, rounds int) (ours, theirs *result.Cell, _ error) {
	redis, err := cluster.Redis(ctx, c.Redis, "everysec")
	if err != nil {
		return nil, nil, err
	}
	defer redis.Stop()
	miruvor, err := cluster.Miruvor(ctx, c.BinDir)
	if err != nil {
		return nil, nil, err
	}
	defer miruvor.Stop()
	systems := []system{
		{"Miruvor", miruvor, miruvor.Endpoints("miruvor-redis"), false},
		{"Redis, WAIT 1", redis, redis.Endpoints("redis"), true},
	}
	var cells [2]result.Cell
	for round := range rounds {
		for i, s := range systems {
			fmt.Fprintf(c.Out, "round %d of %d: %s: %s\n", round+1, rounds, limiterOnManyKeys.name, s.name)
			m, err := measure(ctx, c, s, limiterOnManyKeys)
			if err != nil {
				return nil, nil, fmt.Errorf("%s: %w", s.name, err)
			}
			cells[i].AddCost(float64(m.cpu.Microseconds()) / float64(len(m.micros)))
		}
	}
	return &cells[0], &cells[1], nil
}
