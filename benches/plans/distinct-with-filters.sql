select l_partkey, count(distinct l_suppkey) filter (where l_returnflag = 'R') as returned,
    count(distinct case when l_quantity > 40 then l_orderkey end) as large
from lineitem group by l_partkey
