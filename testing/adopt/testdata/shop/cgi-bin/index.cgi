#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
psql -h db -U postgres -Atc 'select id from orders'
