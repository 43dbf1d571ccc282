// Package ext stands in for a module of Traefik that is not published: places for parts that others build in.
package ext

// HTTP has none.
type HTTP struct{}

// Router has none.
type Router struct{}
