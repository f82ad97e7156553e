select a.o_orderpriority, count(*) as repeats
from orders a join orders b
    on a.o_custkey = b.o_custkey and b.o_orderdate between a.o_orderdate + 1 and a.o_orderdate + 30
group by a.o_orderpriority
