#!/bin/sh
# The probe of the charts and of compose files.
exec kvorum check container --ready
