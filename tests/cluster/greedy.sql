-- Queries that would take all memory or time. `t` has the ids from 1 to 20,000.
-- A line has what must happen, and the query: `= ROW`, `! PART OF THE ERROR`, or `cancel`.
-- Lines that begin with `slow` are variants of others, and run only with VIVAT_ALL_CASES.
! a window needs | select sum(octet_length(m)) from (select max(s) over () m from (select repeat(id::text, 9000) s from t))
slow ! a window needs | select sum(octet_length(m)) from (select lead(s, 15000) over () m from (select repeat(id::text, 9000) s from t))
! needs more memory | select max(cardinality(l)) from (select array_agg(repeat(id::text, 20)) over () l from t)
= 800046000 | select sum(octet_length(repeat(id::text, 9000))) from t
! an expression needs | select octet_length(repeat(id::text, 300000000)) from t
slow ! an expression needs | select cardinality(range(id * 200000000)) from t
! needs more memory | select count(*) from (select unnest(range(id * 100000000)) from t)
= 200000 | select count(s) from (select repeat('x', 20000 + id) s, unnest(range(10000)) from t where id <= 20)
= 20000 | select count(s) from (select repeat('x', 50000 + id) s, unnest(range(10000)) from t where id <= 2)
! an aggregate needs | select octet_length(string_agg(repeat(id::text, 9000), '')) from t
slow ! an aggregate needs | select cardinality(array_agg(repeat(id::text, 9000))) from t
slow ! an aggregate needs | select median(value) from range(10000000000)
! a join needs | select max(octet_length(a.s || b.s)) from (select repeat(id::text, 9000) s from t) a, (select repeat(id::text, 9001) s from t) b
! needs more memory | with recursive r(s) as (select 'x' union all select s || s from r) select max(octet_length(s)) from r
! planning needs | select octet_length(repeat('x', 2000000000))
slow ! planning needs | select cardinality(range(1000000000))
slow ! planning needs | select octet_length(repeat(repeat('xy', 100000), 10000)) from t
cancel | select max(md5(a.id::text || b.id::text || c.id::text)) from t a, t b, t c
slow cancel | select max(md5(a.id::text || b.id::text)) from t a join t b on a.id / 100000 = b.id / 100000
cancel | with recursive r(n) as (select 1 union all select n + 1 from r) select max(n) from r
slow cancel | select max(levenshtein(repeat(id::text, 500000), repeat('x', 500000))) from t where id < 9
cancel | select levenshtein(repeat('a', 900000), repeat('b', 900000))
