// Package model holds the specifications of recovery, splits and the commit over shards, in Promela.
// Its tests check them with Spin: run make model. docs/internals/model.md says what they cover.
package model
