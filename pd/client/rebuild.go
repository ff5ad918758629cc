package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// OfferRecords offers the drivers a store's copy of the cluster's etcd records, in case the drivers have lost theirs.
// It tries each driver once, and sends the whole copy only if a driver asks for it. Failures are ignored: usually no
// driver needs the copy, and the heartbeat already logs why no driver answers.
func (c *Client) OfferRecords(ctx context.Context, offer *pdpb.OfferRecordsRequest, whole *pdpb.RecordsCopy) {
	_ = c.round(ctx, func(ctx context.Context, at endpoint) error {
		ctx, cancel := context.WithTimeout(ctx, c.options.CallTimeout)
		defer cancel()
		driver := pdpb.NewPDClient(at.conn)
		resp, err := driver.OfferRecords(ctx, offer)
		if !resp.GetWantsRecords() {
			return err
		}
		complete := proto.CloneOf(offer)
		complete.Copy = whole
		_, err = driver.OfferRecords(ctx, complete)
		return err
	})
}

// RecoverDrivers restores the placement drivers' etcd records from the copies that the stores keep, or only shows the
// plan for that.
func (p Placement) RecoverDrivers(ctx context.Context, req *pdpb.RecoverDriversRequest) (*pdpb.RecoverDriversResponse, error) {
	return placement(ctx, p, "recover drivers", pdpb.PlacementClient.RecoverDrivers, req)
}
