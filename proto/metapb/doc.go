// Package metapb holds the cluster metadata that all processes share: shards, stores and
// replica IDs. Generated from meta.proto.
package metapb
