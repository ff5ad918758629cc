// Package pdpb is the protocol of the placement driver. Generated from pd.proto and
// admin.proto.
package pdpb
