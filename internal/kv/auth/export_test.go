package auth

// The tests of authorization are in package auth_test, because they import package command.

var Must, Enabled, As, UserAdd, RoleAdd = must, enabled, as, userAdd, roleAdd

type Attached = attached
