package script

import (
	"time"

	lua "github.com/yuin/gopher-lua"
)

// osLibrary has only clock, as in Redis 7.4. Scripts use the difference of two readings. It counts elapsed
// seconds, because the CPU time of a router includes other scripts and leaves out the waits for stores.
func osLibrary() *lua.LTable {
	began := time.Now()
	return library(functions{"clock": func(c call) int { return c.results(lua.LNumber(time.Since(began).Seconds())) }})
}
