package router

import "github.com/miruvor/miruvor/router/watch"

// Watches lets tests watch with a sink of their own.
func (r *Router) Watches() *watch.Hub { return r.server.watches }
