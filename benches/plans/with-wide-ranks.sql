-- A wide table that picks among ties, of which its two readers need few columns.
with ranked as (select *, row_number() over (partition by o_custkey order by o_orderdate) n from orders)
select avg(b.o_orderdate - a.o_orderdate) from ranked a join ranked b on a.o_custkey = b.o_custkey where a.n = 1 and b.n = 2
