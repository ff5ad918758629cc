package script

import (
	"time"

	lua "github.com/yuin/gopher-lua"
)

// osLibrary returns Lua's os library. As in Redis 7.4, its only function is os.clock, with which scripts time their
// work.
//
// Here os.clock returns elapsed seconds, not CPU time. The router's CPU time would include other scripts, and would
// omit the time spent waiting for stores.
func osLibrary() *lua.LTable {
	began := time.Now()
	return library(functions{"clock": func(c call) int { return c.results(lua.LNumber(time.Since(began).Seconds())) }})
}
