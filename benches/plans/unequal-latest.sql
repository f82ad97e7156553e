select count(*) as orders, sum(o_totalprice) as total from orders a
where not exists (select 1 from orders b where b.o_custkey = a.o_custkey and b.o_orderdate > a.o_orderdate)
