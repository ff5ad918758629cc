package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// admin serves the Placement API. Each call runs on the coordinator.
type admin struct {
	pdpb.UnimplementedPlacementServer
	service *service
}

// do runs the callback on the coordinator. It fails if this driver does not lead, or has not yet built its first
// survey of the cluster.
func (a *admin) do(ctx context.Context, what func(*coordinator) error) error {
	t, err := a.service.leading()
	if err != nil {
		return err
	}
	err = t.runOnCoordinator(ctx, func(c *coordinator) error {
		if c.placing.survey == nil {
			return client.NotYet("ask again")
		}
		c.refresh()
		return c.deferRefusal(what(c))
	})
	if err != nil {
		return a.service.statusOf(t, err)
	}
	return nil
}

// ListSchedulers implements pdpb.PlacementServer.
func (a *admin) ListSchedulers(ctx context.Context, _ *pdpb.ListSchedulersRequest) (*pdpb.ListSchedulersResponse, error) {
	resp := &pdpb.ListSchedulersResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		running := map[string]uint32{}
		for _, op := range c.placing.controller.Running() {
			running[op.By]++
		}
		for _, parent := range c.splitRecords() {
			if parent.Split.EndedMs == 0 {
				running[parent.Split.By]++
			}
		}
		for _, s := range schedule.All() {
			listed := &pdpb.Scheduler{Name: s.Name, About: s.About, Running: running[s.Name], Paused: c.paused(s.Name)}
			if listed.Paused {
				listed.PausedUntilMs = c.placing.config.Paused[s.Name]
			}
			resp.Schedulers = append(resp.Schedulers, listed)
		}
		if c.paused(everything) {
			resp.Halted = "an administrator halted all schedulers; running operations continue"
		} else {
			resp.Halted = c.placing.survey.Obstacle
		}
		return nil
	})
	return resp, err
}

// SteerScheduler implements pdpb.PlacementServer.
func (a *admin) SteerScheduler(ctx context.Context, req *pdpb.SteerSchedulerRequest) (*pdpb.SteerSchedulerResponse, error) {
	return &pdpb.SteerSchedulerResponse{}, a.do(ctx, func(c *coordinator) error {
		name := req.Name
		if name == "" {
			name = everything
		} else if !schedule.Known(name) {
			return meta.Refuse("there is no scheduler %q", name)
		}
		return c.updateConfig(ctx, func(s *pdpb.SchedulerRecord) error {
			if !req.Pause {
				delete(s.Paused, name)
				return nil
			}
			if s.Paused == nil {
				s.Paused = map[string]int64{}
			}
			s.Paused[name] = 0
			if req.ForMs > 0 {
				s.Paused[name] = time.Now().Add(time.Duration(req.ForMs) * time.Millisecond).UnixMilli()
			}
			return nil
		})
	})
}

// Why implements pdpb.PlacementServer.
func (a *admin) Why(ctx context.Context, req *pdpb.WhyRequest) (*pdpb.WhyResponse, error) {
	resp := &pdpb.WhyResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		var note schedule.Note
		ok := false
		switch {
		case req.Shard != 0:
			note, ok = schedule.WhyShard(c.input(), ident.ShardID(req.Shard))
		case req.Store != 0:
			note, ok = schedule.WhyStore(c.input(), ident.StoreID(req.Store))
		}
		if !ok && req.Shard != 0 {
			return c.noShard(req.Shard)
		}
		if !ok {
			return meta.Refuse("there is no such shard or store")
		}
		for _, r := range note.Remarks {
			remark := &pdpb.Remark{Scheduler: r.Scheduler, Text: r.Text}
			for _, c := range r.Candidates {
				remark.Candidates = append(remark.Candidates, &pdpb.Verdict{Store: uint64(c.Store), Filter: c.Filter, Why: c.Why})
			}
			resp.Remarks = append(resp.Remarks, remark)
		}
		if req.Store != 0 {
			resp.Remarks = append(resp.Remarks, &pdpb.Remark{Scheduler: "stop", Text: c.mayStop(ident.StoreID(req.Store))})
		}
		return nil
	})
	return resp, err
}
