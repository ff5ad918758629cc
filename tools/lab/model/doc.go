// Package model holds Promela specifications of recovery, shard splits, the spreading of a namespace, and the commit of
// cross-shard transactions. Its tests check them with the model checker Spin; run `make model`.
// docs/internals/model.md says what they cover.
package model
