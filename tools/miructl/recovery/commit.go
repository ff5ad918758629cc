package recovery

import (
	"context"
	"time"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Commit forces the recovery of the shards that need it. The placement driver refuses a shard that has changed since its
// dry run. That shard becomes blocked, and the others go on. After an error, any shard may have been forced.
func (j *Job) Commit(ctx context.Context, p *Plan) error {
	return j.forEach(ctx, "forced", p.In(NeedsForce), func(ctx context.Context, s *Shard) error {
		said, err := j.Driver.RecoverShard(ctx, &pdpb.RecoverShardRequest{
			Shard: s.ID, DeadStores: s.Dead, Commit: true, Generation: s.generation, Attempt: s.attempt,
		})
		switch {
		case pdclient.Refused(err):
			s.State, s.Obstacle = Blocked, err.Error()
		case err != nil:
			return err
		case said.Committed:
			s.State, s.Forced = Recovering, true
		case said.ObstacleKind != pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_UNSPECIFIED: // for example, an earlier run has recovered it
			s.State = Automatic
		default:
			s.State, s.Obstacle = Blocked, said.Obstacle
		}
		return nil
	})
}

// Await waits until all shards that are not blocked have a leader, or until none has got one for a long time.
func (j *Job) Await(ctx context.Context, p *Plan) error {
	awaited := len(p.In(Recovering, Automatic))
	for left, advanced := awaited, time.Now(); ; {
		if err := j.refresh(ctx, p); err != nil {
			return err
		}
		if now := len(p.In(Recovering, Automatic)); now < left {
			left, advanced = now, time.Now()
		}
		if left == 0 || time.Since(advanced) > stallAfter {
			return nil
		}
		j.notef("%d of %d shards have a leader again", awaited-left, awaited)
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

func (j *Job) refresh(ctx context.Context, p *Plan) error {
	listed, err := j.Driver.ListShards(ctx)
	if err != nil {
		return err
	}
	statuses := map[uint64]*pdpb.ShardStatus{}
	for _, status := range listed.Shards {
		statuses[status.Shard.Id] = status
	}
	for _, s := range p.In(Recovering, Automatic, Blocked) {
		switch status := statuses[s.ID]; {
		case status == nil: // it has split, which only a shard with a leader does
			s.State, s.Obstacle = Recovered, ""
		case hasLeader(status) && (!s.Forced || status.Shard.Generation > s.generation):
			s.State, s.Obstacle = Recovered, ""
		case s.State != Blocked:
			s.Obstacle = status.Outage
		}
	}
	return nil
}
