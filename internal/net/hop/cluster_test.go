package hop_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestOnlyCallersOfAnotherClusterAreRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := start(t, insecure.NewCredentials())
		for cluster, refused := range map[ident.ClusterID]bool{0: false, 7: false, 8: true} {
			caller := callerOf(r.address, insecure.NewCredentials())
			caller.Cluster = cluster
			_, err := kvpb.NewShardsClient(caller).Serve(t.Context())
			if refused != (err != nil) || (refused && !strings.Contains(err.Error(), "cluster 0000000000000007, not to cluster 0000000000000008")) {
				t.Errorf("a caller of cluster %v got %v", cluster, err)
			}
		}
	})
}
