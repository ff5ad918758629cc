package hop_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestOnlyCallersOfAnotherClusterAreRefused(t *testing.T) {
	r := start(t, insecure.NewCredentials())
	for cluster, refused := range map[ident.ClusterID]bool{0: false, 7: false, 8: true} {
		caller := hop.Caller{Address: r.address, Credentials: insecure.NewCredentials(), Cluster: cluster}
		var err error
		waittest.Until(t, "the server answers", func() bool {
			_, err = kvpb.NewShardsClient(caller).Serve(t.Context())
			return !saysNothing(err)
		})
		if refused != (err != nil) || (refused && !strings.Contains(err.Error(), "cluster 0000000000000007, not to cluster 0000000000000008")) {
			t.Errorf("a caller of cluster %v got %v", cluster, err)
		}
	}
}
