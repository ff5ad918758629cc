package simtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// Routers guess the records of keys with this prefix (X29). Clients send full keys.
const inNamespace = "{__ns:n__}0:"

// keysOfRouter are mostly used through one router, so that its guesses are right for a while.
var keysOfRouter = [][]string{
	{inNamespace + "a:r", inNamespace + "a:t", inNamespace + "a:l"},
	{inNamespace + "b:r", inNamespace + "b:t", inNamespace + "b:l"},
}

// callInNamespace returns a random call through a router.
func callInNamespace(r *rand.Rand, router int, token string) (c *call) {
	keys := keysOfRouter[router]
	if r.IntN(6) == 0 {
		keys = slices.Concat(keysOfRouter...)
	}
	// A router stops guessing for a script that has met a wrong guess, so there are many.
	name := fmt.Sprint("script ", r.IntN(12))
	switch r.IntN(12) {
	case 0:
		c = single(randomAccesses(r, keys, token)[0])
	case 1:
		c = eval(name, 1, randomAccesses(r, slices.Concat(keys, spreadKeys[3:6]), token))
	case 2:
		c = failingScript(accessesOf([]string{keysOfRouter[r.IntN(2)][0]}, ""))
		c.commands[0][1] += "--" + name
	case 3:
		c = eval(name, 1, accessesOf(someKeys(r, keysOfRouter[r.IntN(2)])[:1], ""))
	case 4, 5, 6:
		c = scriptOfAbsentKeys(r, token)
	default:
		c = eval(name, 1, randomAccesses(r, keys, token))
	}
	c.token = token
	return c
}

// scriptOfAbsentKeys reads keys of which few exist, and sometimes creates one.
func scriptOfAbsentKeys(r *rand.Rand, token string) *call {
	var accesses []access
	for _, n := range r.Perm(40)[:1+r.IntN(3)] {
		accesses = append(accesses, access{key: fmt.Sprint(inNamespace, "job:", n, ":r")})
	}
	if r.IntN(4) == 0 {
		accesses = append(accesses, access{key: accesses[0].key, token: token})
	}
	return eval("absent keys", 1, accesses)
}

// callOfManyKeys returns a script that reads neighbouring keys and may write one, or a transaction over
// shards that locks one of them.
func callOfManyKeys(r *rand.Rand, token string) (c *call) {
	var accesses []access
	numbers := r.Perm(24)[:3+r.IntN(6)]
	if r.IntN(2) == 0 {
		// These few keys soon exist, so a write changes a range without changing its number of records.
		numbers = r.Perm(4)
	}
	for _, n := range numbers {
		accesses = append(accesses, access{key: fmt.Sprint(inNamespace, "job:", n, ":r")})
	}
	written, outside := access{key: accesses[r.IntN(len(accesses))].key, token: token}, registers[r.IntN(len(registers))]
	switch r.IntN(6) {
	case 0:
		c = mset([]access{written, {key: outside, token: token}})
	case 1:
		c = mget([]access{{key: written.key}, {key: outside}})
	case 2:
		c = failingScript(accesses)
	case 3:
		c = eval("many keys", 1, accesses)
	default:
		c = eval("many keys", 1, append(accesses, written))
	}
	c.token = token
	return c
}
