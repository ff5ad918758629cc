package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// OfferRecords offers a store's copy of the cluster's records to the drivers, trying each driver once. The whole copy
// is sent only if a driver asks for it. Failures are not reported: usually no driver needs the copy, and if no driver
// answers, the heartbeat logs why.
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

// RecoverDrivers plans or performs the recovery of the drivers' records from the stores.
func (p Placement) RecoverDrivers(ctx context.Context, req *pdpb.RecoverDriversRequest) (*pdpb.RecoverDriversResponse, error) {
	return placement(ctx, p, "recover drivers", pdpb.PlacementClient.RecoverDrivers, req)
}
