package member

import "google.golang.org/grpc"

const RestoreDefaultURL = restoreDefaultURL

func (c *Config) SetAPIVersion(version string) { c.apiVersion = version }

func (s *Server) AwaitReplay()                                 { s.awaitReplay() }
func (s *Server) NewPeerURLs() []string                        { return s.newPeerURLs }
func (s *Server) RegisterPeerServices(r grpc.ServiceRegistrar) { s.registerPeerServices(r) }
func (s *Server) WarnOfUnknownLimitedUsers()                   { s.warnOfUnknownLimitedUsers() }
