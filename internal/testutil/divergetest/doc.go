// Package divergetest makes the data of a member differ from that of its peers, as faulty memory
// would. All checksums stay valid, so only a comparison between members finds the difference.
package divergetest
