package script

import (
	"time"

	lua "github.com/yuin/gopher-lua"
)

// osLibrary returns Lua's os library, which has only os.clock, as in Redis 7.4. Scripts call os.clock twice to time
// their work. It counts elapsed seconds instead of CPU time, because a router's CPU time includes other scripts and
// leaves out the waits for stores.
func osLibrary() *lua.LTable {
	began := time.Now()
	return library(functions{"clock": func(c call) int { return c.results(lua.LNumber(time.Since(began).Seconds())) }})
}
