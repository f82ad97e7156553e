select count(*) as orders from orders a
where o_totalprice > (select 2 * avg(o_totalprice) from orders b where b.o_custkey = a.o_custkey)
