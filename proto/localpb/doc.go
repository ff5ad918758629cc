// Package localpb holds a store's local metadata. Generated from local.proto.
package localpb
