package admin

import (
	"context"
	"crypto/rand"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// HighestVersion returns the highest version of any shard. Like [RaiseVersions], it needs the role admin.
func HighestVersion(ctx context.Context, kv *client.Client) (uint64, error) {
	all, err := kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: ungatedPrefix()}})
	return all.GetVersion(), err
}

// RaiseVersions makes all shards give later writes higher versions than floor. It may be repeated.
func RaiseVersions(ctx context.Context, kv *client.Client, floor uint64) error {
	_, err := kv.SetGate(ctx, &kvpb.SetGateRequest{Gate: &kvpb.Gate{Prefix: ungatedPrefix(), Epoch: 1}, VersionFloor: floor})
	return err
}

// ungatedPrefix returns a prefix that reaches all shards and has no gate. Every shard accepts its opening, which then
// changes nothing but the versions (G3). The prefix of a real namespace may have a gate, from a removed one.
func ungatedPrefix() []byte {
	return keyspace.Namespace{Name: "versions-" + rand.Text(), Spread: true}.Prefix()
}
