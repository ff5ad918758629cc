package etcd

import (
	"context"
	"time"
)

// absentKey is never stored, so deleting it adds a log entry and changes nothing.
const absentKey = "/miruvor-absent"

// unstall runs until the member is ready, and has etcd's leader append an entry while the member refuses proposals.
//
// etcd does not advance its applied index when it installs a snapshot, but only with the next entry. Until then a
// starting member cannot publish itself, and retries without a pause. In an idle cluster that entry may never come.
func (s *Server) unstall(c Config) {
	server := s.etcd.Server
	for tick := time.Tick(stallCheckInterval); ; {
		select {
		case <-server.ReadyNotify():
			return
		case <-server.StopNotify():
			return
		case <-tick:
		}
		leader := server.Cluster().Member(server.Leader())
		if leader != nil && server.CommittedIndex() > server.AppliedIndex()+maxApplyGap {
			_ = c.appendEntry(s.client.Ctx(), leader.ClientURLs) // the next tick tries again
		}
	}
}

func (c Config) appendEntry(ctx context.Context, clientURLs []string) error {
	client, err := Dial(clientURLs, c.TLS, c.Log)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	_, err = client.Delete(ctx, absentKey)
	return err
}
